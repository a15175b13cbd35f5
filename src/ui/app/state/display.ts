// Theme and screen size.
import { computed, effect, signal } from "@preact/signals";
import { load, save } from "../lib/storage";

function media(query: string) {
  const list = matchMedia(query);
  const state = signal(list.matches);
  list.addEventListener("change", () => (state.value = list.matches));
  return state;
}

// The same breakpoints as in the style sheets.
export const isPhone = media("(max-width: 640px)");
export const isNarrow = media("(max-width: 1100px)");
const prefersDark = media("(prefers-color-scheme: dark)");

export type Theme = "system" | "light" | "dark";
const THEME_KEY = "swarm.theme";

const stored = load(THEME_KEY);
export const theme = signal<Theme>(stored === "light" || stored === "dark" ? stored : "system");
export const isDark = computed(() => (theme.value === "system" ? prefersDark.value : theme.value === "dark"));
effect(() => {
  document.documentElement.dataset.theme = isDark.value ? "dark" : "light";
  save(THEME_KEY, theme.value);
});

/** The value of a colour token such as "--accent", for what is drawn on a canvas. */
export const cssColor = (token: string) => getComputedStyle(document.documentElement).getPropertyValue(token).trim();
