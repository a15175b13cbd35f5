// Line diff of two texts.

export interface DiffLine {
  sign: "+" | "-" | " " | "…";
  text: string;
}

const CONTEXT = 3;
/** Size limit of the table for the longest common subsequence. Beyond it, the differing middle is replaced as a whole. */
const CELLS_MAX = 4_000_000;

function middle(before: string[], after: string[]): DiffLine[] {
  const width = after.length + 1;
  const cells = (before.length + 1) * width;
  const common = new Uint16Array(cells <= CELLS_MAX ? cells : 0);
  const at = (i: number, j: number) => common[i * width + j] ?? 0;
  for (let i = common.length > 0 ? before.length - 1 : -1; i >= 0; i--) {
    for (let j = after.length - 1; j >= 0; j--) {
      common[i * width + j] = before[i] === after[j] ? at(i + 1, j + 1) + 1 : Math.max(at(i + 1, j), at(i, j + 1));
    }
  }
  const out: DiffLine[] = [];
  for (let i = 0, j = 0; i < before.length || j < after.length;) {
    if (before[i] === after[j]) {
      out.push({ sign: " ", text: before[i++] ?? "" });
      j++;
    } else if (i < before.length && (j === after.length || at(i + 1, j) >= at(i, j + 1))) {
      out.push({ sign: "-", text: before[i++] ?? "" });
    } else {
      out.push({ sign: "+", text: after[j++] ?? "" });
    }
  }
  return out;
}

/** The changed lines with three lines of context. Each run of other lines becomes one "…" line. */
export function diffText(beforeText: string, afterText: string): DiffLine[] {
  const [before, after] = [beforeText.split("\n"), afterText.split("\n")];
  const shorter = Math.min(before.length, after.length);
  let head = 0;
  while (head < shorter && before[head] === after[head]) head++;
  let tail = 0;
  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) tail++;
  const same = (text: string): DiffLine => ({ sign: " ", text });
  const all = [
    ...before.slice(0, head).map(same),
    ...middle(before.slice(head, before.length - tail), after.slice(head, after.length - tail)),
    ...before.slice(before.length - tail).map(same),
  ];
  const out: DiffLine[] = [];
  all.forEach((line, index) => {
    const isNear = all.slice(Math.max(0, index - CONTEXT), index + CONTEXT + 1).some(({ sign }) => sign !== " ");
    if (isNear) out.push(line);
    else if (out.at(-1)?.sign !== "…") out.push({ sign: "…", text: "" });
  });
  return out;
}
