const SAFE = /^[\w@%+:,./-][\w@%+=:,./-]*$/;
/** Control and formatting characters, which would hide or reorder what the user is about to copy. */
const INVISIBLE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

/** Quotes one argument for a POSIX shell. */
export function quote(word: string): string {
  if (SAFE.test(word)) return word;
  if (!INVISIBLE.test(word)) return `'${word.replaceAll("'", "'\\''")}'`;
  const octal = (byte: number) => `\\${byte.toString(8).padStart(3, "0")}`;
  const escape = (char: string) => {
    if (INVISIBLE.test(char)) return Array.from(new TextEncoder().encode(char), octal).join("");
    return char === "'" || char === "\\" ? `\\${char}` : char;
  };
  return `$'${Array.from(word, escape).join("")}'`;
}

export function commandLine(words: readonly string[]): string {
  return words.map(quote).join(" ");
}
