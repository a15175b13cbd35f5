// A text area with line numbers.
import type { RefObject } from "preact";
import { useRef } from "preact/hooks";

interface EditorProps {
  area: RefObject<HTMLTextAreaElement | null>;
  value: string;
  onInput: (value: string) => void;
}

const EXAMPLE = `# Paste a compose file, such as:
services:
  web:
    image: nginx:1
    ports: ["8080:80"]
    deploy:
      replicas: 2`;

export function Editor({ area, value, onInput }: EditorProps) {
  const gutter = useRef<HTMLDivElement>(null);
  const numbers = value.split("\n").map((_, index) => index + 1);
  return (
    <div class="editor">
      <div ref={gutter} class="editor-gutter" aria-hidden>
        {numbers.join("\n")}
      </div>
      <textarea
        ref={area}
        aria-label="Stack file"
        placeholder={EXAMPLE}
        required
        wrap="off"
        autocapitalize="off"
        autocomplete="off"
        spellcheck={false}
        value={value}
        onInput={(event) => onInput(event.currentTarget.value)}
        onScroll={(event) => gutter.current?.scrollTo(0, event.currentTarget.scrollTop)}
      />
    </div>
  );
}

/** Selects a line, counted from 1, and scrolls to it. */
export function selectLine(area: HTMLTextAreaElement, line: number) {
  const lines = area.value.split("\n");
  const start = lines.slice(0, line - 1).reduce((sum, text) => sum + text.length + 1, 0);
  area.focus();
  area.setSelectionRange(start, start + (lines[line - 1]?.length ?? 0));
  area.scrollTop = (line - 1) * parseFloat(getComputedStyle(area).lineHeight) - area.clientHeight / 2;
}
