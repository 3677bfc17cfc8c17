// Declares the browser types that Playwright's declarations refer to. Including the whole DOM library would let server
// code use them.
type Node = { readonly nodeType: number };
type HTMLElement = Node;
type SVGElement = Node;
type HTMLElementTagNameMap = Record<never, HTMLElement>;
