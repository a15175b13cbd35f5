// Searching, sorting, grouping and windowing of lists.

/** Whether every word of `query` occurs in one of `texts`, ignoring case. */
export function matches(query: string, ...texts: (string | undefined)[]): boolean {
  if (query === "") return true;
  const haystack = texts.join("\n").toLowerCase();
  return query
    .toLowerCase()
    .split(/\s+/)
    .every((word) => haystack.includes(word));
}

/** Pads numbers, so that plain comparison orders them. Intl.Collator is too slow for 10,000 rows at every update. */
const natural = (text: string) => text.toLowerCase().replace(/\d+/g, (digits) => digits.padStart(12, "0"));

/** A stable sort that ignores case and puts "web.2" before "web.10". */
export function sortBy<T>(items: Iterable<T>, key: (item: T) => string | number, descending = false): T[] {
  const sign = descending ? -1 : 1;
  const keyed = Array.from(items, (item) => {
    const value = key(item);
    return { item, key: typeof value === "string" ? natural(value) : value };
  });
  return keyed.sort((a, b) => (a.key < b.key ? -sign : a.key > b.key ? sign : 0)).map(({ item }) => item);
}

export function groupBy<T, K>(items: Iterable<T>, key: (item: T) => K): Map<K, T[]> {
  const groups = new Map<K, T[]>();
  for (const item of items) {
    const name = key(item);
    const group = groups.get(name);
    if (group) group.push(item);
    else groups.set(name, [item]);
  }
  return groups;
}

/** Rows beyond each edge of the viewport. They let the Tab key move on, and hide a late frame. */
const OVERSCAN = 6;
/** The range moves this many rows at a time, so that most frames need no layout or paint. */
const STEP = 5;

/** The rows `[start, end)` to render when the first row is `top` pixels below the top of the viewport. */
export function visibleRange(top: number, viewport: number, rowHeight: number, rows: number): [number, number] {
  const clamp = (row: number) => Math.max(0, Math.min(rows, row));
  const first = Math.floor(-top / rowHeight / STEP) * STEP;
  return [clamp(first - OVERSCAN), clamp(first + STEP + Math.ceil(viewport / rowHeight) + OVERSCAN)];
}

/** The items whose name matches `query`: exact names first, then prefixes, then the shortest. */
export function rank<T>(items: readonly T[], query: string, name: (item: T) => string): T[] {
  const start = query.toLowerCase();
  const score = (text: string) => (text.toLowerCase().startsWith(start) ? 0 : 1000) + text.length;
  return sortBy(
    sortBy(
      items.filter((item) => matches(query, name(item))),
      name,
    ),
    (item) => score(name(item)),
  );
}

/** The distinct values of `key`, sorted, for a filter's choices. */
export function distinct<T>(items: readonly T[], key: (item: T) => string | undefined): string[] {
  return sortBy(new Set(items.map((item) => key(item) ?? "")), (value) => value).filter(Boolean);
}
