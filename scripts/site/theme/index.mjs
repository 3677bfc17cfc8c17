// The site's theme: that of VitePress, with our colours and with the Mermaid diagrams that GitHub also draws.
import { withBase } from "vitepress";
import DefaultTheme from "vitepress/theme";
import { h, onMounted, ref, useId } from "vue";
import "./style.css";

let mermaidLoaded;

/** Mermaid is large, so only a page with a diagram loads it. */
function loadMermaid() {
  mermaidLoaded ??= new Promise((onload, onerror) => {
    const src = withBase("/mermaid.js");
    document.head.append(Object.assign(document.createElement("script"), { src, onload, onerror }));
  }).then(() => window.mermaid.initialize({ startOnLoad: false, theme: "neutral" }));
  return mermaidLoaded;
}

const MermaidDiagram = {
  props: ["source"],
  setup(props) {
    const id = useId();
    const svg = ref("");
    onMounted(async () => {
      await loadMermaid();
      svg.value = (await window.mermaid.render(id, props.source)).svg;
    });
    return () => h("div", { class: "diagram", innerHTML: svg.value });
  },
};

export default {
  extends: DefaultTheme,
  enhanceApp({ app }) {
    app.component("MermaidDiagram", MermaidDiagram);
  },
};
