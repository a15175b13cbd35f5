// Chooses the columns that a table has room for.

export interface Sized {
  /** In "px" or "%". Columns without one share the rest. */
  width?: string;
  /** Leaves the column out on phones, or on all screens up to 1,100 px and wherever it does not fit. */
  hide?: "phone" | "narrow";
}

/** A column without a width has the names, and is of no use with less. */
const SHARED_PX_MIN = 150;

function neededPixels({ width }: Sized, tableWidth: number): number {
  if (width === undefined) return SHARED_PX_MIN;
  return width.endsWith("%") ? (parseFloat(width) * tableWidth) / 100 : parseFloat(width);
}

/** Leaves out columns that a narrow screen would hide, from the right, until the others fit. */
export function fitting<C extends Sized>(columns: readonly C[], tableWidth: number): readonly C[] {
  const needed = columns.reduce((sum, column) => sum + neededPixels(column, tableWidth), 0);
  const optional = columns.findLastIndex(({ hide }) => hide === "narrow");
  return needed <= tableWidth || optional < 0 ? columns : fitting(columns.toSpliced(optional, 1), tableWidth);
}
