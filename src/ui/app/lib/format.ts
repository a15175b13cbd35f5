// Intl is not used here: loading its data delays the first paint.
export const count = (value: number) => String(value).replace(/(?<!\.\d*)\B(?=(\d{3})+\b)/g, ",");

/** "1 task", "1,200 tasks". */
export const plural = (value: number, noun: string) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

export function bytes(value: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let unit = 0;
  for (; value >= 999.5 && unit < units.length - 1; unit++) value /= 1024;
  return `${unit === 0 ? Math.round(value) : Number(value.toPrecision(3))} ${units[unit] ?? ""}`;
}

export const rate = (bytesPerSecond: number) => `${bytes(bytesPerSecond)}/s`;

const rounded = (value: number) => count(Number(value.toPrecision(3)));

export const perSecond = (value: number) => `${rounded(value)}/s`;
export const latency = (seconds: number) => (seconds < 1 ? `${rounded(seconds * 1000)} ms` : `${rounded(seconds)} s`);

/** A fraction as a percentage. For CPU use, 1 is one core. */
export function percent(fraction: number): string {
  const value = fraction * 100;
  return `${Number(value.toFixed(value < 1 ? 2 : value < 10 ? 1 : 0))}%`;
}

/** Milliseconds in the largest unit that fits: "45s", "12m", "3h", "9d". */
export function duration(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  if (seconds < 60) return `${seconds}s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)}m`;
  if (seconds < 2 * 86400) return `${Math.floor(seconds / 3600)}h`;
  return `${Math.floor(seconds / 86400)}d`;
}

/** "12m ago" or "in 3h". The margin hides small differences between the browser's clock and the cluster's. */
export function relativeTime(time: number, now: number): string {
  if (Math.abs(now - time) < 5000) return "just now";
  return time < now ? `${duration(now - time)} ago` : `in ${duration(time - now)}`;
}

const pad = (value: number) => String(value).padStart(2, "0");

/** "14:05:09" in the browser's time zone. */
export function clockTime(time: string | number): string {
  const date = new Date(time);
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(pad).join(":");
}

/** "2026-03-01 14:05:09" in the browser's time zone. */
export function dateTime(time: string | number): string {
  const date = new Date(time);
  return `${[date.getFullYear(), date.getMonth() + 1, date.getDate()].map(pad).join("-")} ${clockTime(time)}`;
}

export const shortId = (id: string) => id.slice(0, 12);

/** An image reference without the digest that it is pinned to. */
export const imageName = (image: string) => image.replace(/@sha256:[0-9a-f]+$/, "");

export const errorMessage = (error: unknown) => (error instanceof Error ? error.message : String(error));
