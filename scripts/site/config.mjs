// The settings of VitePress, which scripts/build/docs.ts runs in a copy of the pages. They make it read Markdown as
// GitHub does: a page must never need syntax that only the site understands.
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { INDEX_OPTIONS } from "./search.mjs";

const base = process.env.SITE_BASE;
// TypeDoc writes these pages. With a target, VitePress' router leaves the link to the browser.
const API_REFERENCE = { text: "API reference", link: "/api/index.html", target: "_self" };

/** The navigation is docs/README.md: each of its sections is a group, with the first link of each list item. */
const sidebar = readFileSync("docs/index.md", "utf8")
  .split(/^## /m)
  .slice(1)
  .map((section) => {
    const [text] = section.split("\n", 1);
    const items = [...section.matchAll(/^- \[([^\]]+)\]\(([^)]+)\.md\)/gm)].map(([, title, path]) => ({
      text: title.replaceAll("`", ""),
      link: new URL(path, "file:///docs/").pathname.replace(/index$/, ""),
    }));
    return { text, collapsed: false, items: text === "Reference" ? [...items, API_REFERENCE] : items };
  });

function gitHubAnchor(heading) {
  return heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}_ -]/gu, "")
    .replaceAll(" ", "-");
}

/** In characters: the width of a phone, the least in which sentences are readable, and the padding of a cell. */
const PHONE = { width: 42, column: 14, padding: 3 };

function widthOf(cells) {
  const longest = (texts) => Math.max(...texts.map(({ length }) => length));
  const word = longest(cells.flatMap((cell) => cell.split(" ")));
  return Math.max(word, Math.min(longest(cells), PHONE.column)) + PHONE.padding;
}

/** Marks the tables that are too wide for a phone, and gives their cells the headings that style.css shows there. */
function markWideTables({ tokens }) {
  let [table, columns, at] = [undefined, [], 0];
  for (const [i, token] of tokens.entries()) {
    if (token.type === "table_open") [table, columns] = [token, []];
    else if (token.type === "tr_open") at = 0;
    else if (token.type === "th_open" || token.type === "td_open") {
      const text = tokens[i + 1].children.map(({ content }) => content).join("");
      if (token.type === "th_open") columns.push([]);
      else token.attrSet("data-heading", columns[at][0]);
      columns[at++].push(text);
    } else if (
      token.type === "table_close" &&
      columns.reduce((sum, one) => sum + widthOf(one), 0) > PHONE.width
    )
      table.attrSet("class", "wide");
  }
}

function extendMarkdown({ core, renderer: { rules }, utils: { escapeHtml } }) {
  core.ruler.push("wide-tables", markWideTables);
  // VitePress' own rule drops the attributes.
  rules.table_open = (tokens, i) => `<table tabindex="0" class="${tokens[i].attrGet("class") ?? ""}">\n`;
  // Without v-pre, Vue would evaluate the {{ }} of a Helm or Prometheus template.
  rules.code_inline = (tokens, i) => `<code v-pre>${escapeHtml(tokens[i].content)}</code>`;
  const { fence } = rules;
  rules.fence = (tokens, i, ...rest) =>
    tokens[i].info === "mermaid"
      ? `<MermaidDiagram source="${escapeHtml(tokens[i].content)}" />`
      : fence(tokens, i, ...rest);
}

/** VitePress has no setting for the order of results, so its search box gets our module in place of MiniSearch. */
const ownSearch = {
  name: "own-search",
  enforce: "pre",
  resolveId: (id, importer) =>
    id === "minisearch" && importer.includes("VPLocalSearchBox") ? resolve(".vitepress/search.mjs") : null,
  // The box would cut a pasted error after 64 characters.
  transform: (code, id) => (id.endsWith("VPLocalSearchBox.vue") ? code.replace('maxlength="64"', "") : null),
};

export default {
  title: "Cairn",
  description: "etcd in TypeScript: the same API, command lines, peer protocol and snapshot file",
  base,
  head: [["link", { rel: "icon", href: `${base}icon.svg` }]],
  metaChunk: true,
  ignoreDeadLinks: "localhostLinks",
  markdown: { anchor: { slugify: gitHubAnchor }, attrs: { disable: true }, config: extendMarkdown },
  vite: { plugins: [ownSearch] },
  themeConfig: {
    logo: "/icon.svg",
    nav: sidebar.map(({ text, items }) => ({ text, items })),
    sidebar,
    outline: [2, 3],
    search: { provider: "local", options: { miniSearch: { options: INDEX_OPTIONS } } },
  },
};
