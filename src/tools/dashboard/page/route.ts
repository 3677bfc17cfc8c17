// The current route. It is stored entirely in the URL, so every view has a link and browser history works.

type Part = "cluster" | "view" | "prefix" | "key" | "text" | "values" | "flat" | "at" | "token";
/** `start` and `end` limit a view to the range of keys that a role permits. */
export type Route = Readonly<Partial<Record<Part | "start" | "end", string>>>;

export function here(): Route {
  return Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
}

/** Returns the link to a route in the current cluster, unless the route names another cluster. */
export function link(route: Route): string {
  const parts = Object.entries({ cluster: here().cluster ?? "", ...route }).filter(
    ([, value]) => value !== "",
  );
  return `#${new URLSearchParams(parts)}`.replaceAll("%2F", "/");
}

export function go(route: Route): void {
  location.hash = link(route);
}

export function parentOf(key: string): string {
  return key.replace(/(?<![^/])[^/]*\/?$/, "").replace(/^\/$/, "");
}

export function keyLink(key: string): string {
  return link({ view: "keys", prefix: parentOf(key), key });
}
