/** Splits a byte stream into lines. Chunks may end anywhere, also inside a character. */
export async function* lines(body: ReadableStream<Uint8Array>, onChunk?: () => void): AsyncGenerator<string> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  let partial = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    onChunk?.();
    // Only the new text is searched: a snapshot is one line of several megabytes.
    for (const [index, part] of decoder.decode(chunk.value, { stream: true }).split("\n").entries()) {
      if (index > 0) {
        if (partial) yield partial;
        partial = "";
      }
      partial += part;
    }
  }
}
