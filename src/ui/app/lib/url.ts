// Building and matching URLs.

export const BASE = "/ui";

/** Parameters that are undefined, false or empty are left out; an array repeats its name. */
export type Query = Record<string, string | number | boolean | readonly string[] | undefined>;

export function withQuery(path: string, query: Query = {}): string {
  const params = new URLSearchParams();
  for (const [name, value] of Object.entries(query)) {
    if (typeof value === "object") for (const item of value) params.append(name, item);
    else if (value !== undefined && value !== false && value !== "") params.set(name, String(value));
  }
  const search = params.toString();
  return search ? `${path}${path.includes("?") ? "&" : "?"}${search}` : path;
}

/** A template tag that escapes its values: path`/services/${name}/logs`. */
export function path(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw({ raw: parts }, ...values.map(encodeURIComponent));
}

/** The address of a view: href(["services", name], { q: "error" }). */
export function href(segments: readonly string[], query?: Query): string {
  return withQuery(`${BASE}/${segments.map(encodeURIComponent).join("/")}`, query);
}

/** Matches a pattern such as "services/:name/:tab?", and returns the parameters in order. */
export function matchPath(pattern: string, pathname: string): string[] | undefined {
  const wanted = pattern.split("/").filter(Boolean);
  const given = pathname.slice(BASE.length).split("/").filter(Boolean);
  if (given.length > wanted.length) return undefined;
  const params: string[] = [];
  for (const [index, part] of wanted.entries()) {
    const segment = given[index];
    if (segment === undefined) return part.endsWith("?") ? params : undefined;
    if (part.startsWith(":")) params.push(decode(segment));
    else if (part !== segment) return undefined;
  }
  return params;
}

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}
