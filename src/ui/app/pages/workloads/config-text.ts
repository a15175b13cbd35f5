/** `GET /configs/{id}` */
export interface ConfigDetails {
  Spec: { Data: string; Labels?: Record<string, string>; Templating?: { Name: string } };
}

/** A config's content, or nothing if it is binary. */
export function configText({ Spec }: ConfigDetails): string | undefined {
  const bytes = Uint8Array.from(atob(Spec.Data), (character) => character.charCodeAt(0));
  try {
    return bytes.includes(0) ? undefined : new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    return undefined;
  }
}
