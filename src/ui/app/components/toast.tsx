import { signal } from "@preact/signals";
import { CircleAlert, CircleCheck, X } from "lucide-preact";

interface Toast {
  id: number;
  message: string;
  tone: "ok" | "bad";
}

const MAX_TOASTS = 4;
const SHOWN_MS = 6000;
const toasts = signal<Toast[]>([]);
let lastId = 0;

function dismiss(id: number) {
  toasts.value = toasts.value.filter((other) => other.id !== id);
}

/** Shows a short message. An error stays until it is dismissed. */
export function toast(message: string, tone: Toast["tone"] = "ok") {
  const id = ++lastId;
  toasts.value = [...toasts.value, { id, message, tone }].slice(-MAX_TOASTS);
  if (tone === "ok") setTimeout(() => dismiss(id), SHOWN_MS);
}

export function Toasts() {
  return (
    <div class="toasts" role="status" aria-atomic="false">
      {toasts.value.map(({ id, message, tone }) => (
        <div key={id} class={`toast tone-${tone}`}>
          {tone === "ok" ? <CircleCheck size={18} aria-hidden /> : <CircleAlert size={18} aria-hidden />}
          <p>{message}</p>
          <button type="button" class="button ghost small square" aria-label="Dismiss" onClick={() => dismiss(id)}>
            <X size={15} aria-hidden />
          </button>
        </div>
      ))}
    </div>
  );
}
