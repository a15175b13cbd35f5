// A sortable table. A long one renders only the rows near the viewport, and scrolls with the page.
import { ArrowDown, ArrowUp } from "lucide-preact";
import { Component, type ComponentChildren, type RefObject } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { fitting, type Sized } from "../lib/columns";
import { sortBy, visibleRange } from "../lib/list";
import { isNarrow, isPhone } from "../state/display";
import { param, setParams } from "../state/router";
import { NoMatches } from "./states";

export interface Column<T> extends Sized {
  title: string;
  cell: (row: T) => ComponentChildren;
  /** Makes the column sortable. */
  sort?: (row: T) => string | number;
  align?: "right";
  /** Long text wraps instead of being cut off, except in a virtualised table. */
  wrap?: boolean;
}

interface TableProps<T> {
  label: string;
  columns: readonly Column<T>[];
  rows: readonly T[];
  rowKey: (row: T) => string | number;
  /** The default order: a column's title in lower case, after "-" for descending. */
  sort?: string;
  /** The query parameter that holds the user's order. */
  sortParam?: string;
  /** Pixels. Raise it for cells with two lines. */
  rowHeight?: number;
  empty?: ComponentChildren;
}

const VIRTUALISE_ABOVE = 100;

const sortName = (column: { title: string }) => column.title.toLowerCase();

export function Table<T>(props: TableProps<T>) {
  const { label, columns, rows, rowKey, sort = "", sortParam = "sort", rowHeight = 42, empty } = props;
  const order = param(sortParam) || sort;
  const descending = order.startsWith("-");
  const sorted = columns.find((column) => column.sort && sortName(column) === order.replace(/^-/, ""));
  const ordered = useMemo(
    () => (sorted?.sort ? sortBy(rows, sorted.sort, descending) : rows),
    [rows, sorted, descending],
  );
  const [phone, narrow] = [isPhone.value, isNarrow.value];
  const [table, setTable] = useState<HTMLTableElement | null>(null);
  const width = useWidth(table?.parentElement);
  const shown = useMemo(() => {
    const allowed = columns.filter(({ hide }) => !(hide === "phone" && phone) && !(hide === "narrow" && narrow));
    return width ? fitting(allowed, width) : allowed;
  }, [columns, phone, narrow, width]);
  if (rows.length === 0) return <>{empty ?? <NoMatches />}</>;

  const toggle = (column: Column<T>) => {
    const next = (column === sorted && !descending ? "-" : "") + sortName(column);
    setParams({ [sortParam]: next === sort ? "" : next });
  };
  const Arrow = descending ? ArrowDown : ArrowUp;
  const virtual = rows.length > VIRTUALISE_ABOVE;
  return (
    <table
      ref={setTable}
      class={virtual ? "table virtual" : "table"}
      aria-label={label}
      aria-rowcount={rows.length + 1}
    >
      <thead>
        <tr aria-rowindex={1}>
          {shown.map((column) => (
            <th
              key={column.title}
              scope="col"
              class={column.align}
              style={{ width: column.width }}
              aria-sort={column !== sorted ? undefined : descending ? "descending" : "ascending"}
            >
              {column.sort ? (
                <button type="button" onClick={() => toggle(column)}>
                  {column.title}
                  {column === sorted && <Arrow size={12} aria-hidden />}
                </button>
              ) : (
                column.title || <span class="sr-only">Actions</span>
              )}
            </th>
          ))}
        </tr>
      </thead>
      <Body columns={shown} rows={ordered} rowKey={rowKey} rowHeight={rowHeight} virtual={virtual} />
    </table>
  );
}

/** In pixels, and 0 until it is known. */
function useWidth(element: HTMLElement | null | undefined): number {
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    if (!element) return undefined;
    const measure = () => setWidth(element.clientWidth);
    measure();
    const observer = new ResizeObserver(measure);
    observer.observe(element);
    return () => observer.disconnect();
  }, [element]);
  return width;
}

type BodyProps<T> = Required<Pick<TableProps<T>, "columns" | "rows" | "rowKey" | "rowHeight">> & { virtual: boolean };

function Body<T>(props: BodyProps<T>) {
  const { columns, rows, rowKey, rowHeight, virtual } = props;
  const body = useRef<HTMLTableSectionElement>(null);
  const [start, end] = useVisibleRows(body, rows.length, rowHeight, virtual);
  const spacer = (key: string, count: number) =>
    count > 0 && (
      <tr key={key} class="spacer" aria-hidden style={{ height: `${count * rowHeight}px` }}>
        <td colSpan={columns.length} />
      </tr>
    );
  return (
    <tbody ref={body}>
      {spacer("above", start)}
      {rows.slice(start, end).map((row, offset) => (
        <Row key={rowKey(row)} row={row} index={start + offset} table={props} />
      ))}
      {spacer("below", rows.length - end)}
    </tbody>
  );
}

interface RowProps<T> {
  row: T;
  index: number;
  table: BodyProps<T>;
}

/** Scrolling leaves the table's props as they are, so it renders only the rows that come into view. */
class Row<T> extends Component<RowProps<T>> {
  override shouldComponentUpdate(next: RowProps<T>) {
    return next.table !== this.props.table;
  }

  override render({ row, index, table }: RowProps<T>) {
    return (
      <tr aria-rowindex={index + 2} style={{ height: `${table.rowHeight}px` }}>
        {table.columns.map((column) => (
          <Cell key={column.title} row={row} column={column} table={table} />
        ))}
      </tr>
    );
  }
}

/** A component of its own, so that a signal that one cell reads renders only that cell. */
function Cell<T>({ row, column }: { row: T; column: Column<T>; table: BodyProps<T> }) {
  const content = column.cell(row);
  const style = [column.align, column.wrap && "wrap"].filter(Boolean).join(" ");
  return (
    <td class={style || undefined} title={typeof content === "string" ? content : undefined}>
      {content}
    </td>
  );
}

function useVisibleRows(body: RefObject<HTMLElement | null>, rows: number, height: number, virtual: boolean) {
  const [[start, end], setRange] = useState<[number, number]>([0, 0]);
  useLayoutEffect(() => {
    if (!virtual) return undefined;
    const measure = () => {
      const next = visibleRange(body.current?.getBoundingClientRect().top ?? 0, innerHeight, height, rows);
      setRange((range) => (range[0] === next[0] && range[1] === next[1] ? range : next));
    };
    measure();
    // The table also moves when something above it changes its size.
    const observer = new ResizeObserver(measure);
    observer.observe(document.body);
    addEventListener("scroll", measure, { passive: true, capture: true });
    addEventListener("resize", measure);
    return () => {
      observer.disconnect();
      removeEventListener("scroll", measure, { capture: true });
      removeEventListener("resize", measure);
    };
  }, [body, rows, height, virtual]);
  return virtual ? ([Math.min(start, rows), Math.min(end, rows)] as const) : ([0, rows] as const);
}
