// localStorage. Browsers that block it throw on any access; values then last until the page is closed.
const fallback = new Map<string, string>();

export function load(key: string): string | undefined {
  try {
    return localStorage.getItem(key) ?? fallback.get(key);
  } catch {
    return fallback.get(key);
  }
}

export function save(key: string, value: string | undefined) {
  fallback.delete(key);
  try {
    if (value === undefined) localStorage.removeItem(key);
    else localStorage.setItem(key, value);
  } catch {
    if (value !== undefined) fallback.set(key, value);
  }
}
