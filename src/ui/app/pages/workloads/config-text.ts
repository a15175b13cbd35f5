/** `GET /configs/{id}` */
export interface ConfigDetails {
  /** `Data` is null for a read-only token. */
  Spec: { Data: string | null; Labels?: Record<string, string>; Templating?: { Name: string } };
}

/** A config's content, or nothing if it is binary or hidden. */
export function configText({ Spec }: ConfigDetails): string | undefined {
  if (Spec.Data === null) return undefined;
  const bytes = Uint8Array.from(atob(Spec.Data), (character) => character.charCodeAt(0));
  try {
    return bytes.includes(0) ? undefined : new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

/** Why `configText` has nothing. */
export function whyNoText({ Spec }: ConfigDetails): string {
  return Spec.Data === null ? "A read-only token cannot see the content" : "The content is not text";
}
