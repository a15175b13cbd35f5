/** Encodes the text's UTF-8 bytes. `btoa` alone takes only Latin-1. */
export const base64 = (text: string) =>
  btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));
