// Case-insensitive search for literal text.

export const escapeRegex = (text: string) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");

/** Nothing for an empty query. The group makes `String.split` return the matches at its odd positions. */
export function searchPattern(query: string): RegExp | undefined {
  return query === "" ? undefined : new RegExp(`(${escapeRegex(query)})`, "i");
}
