// Asks for the plan of a change while the user fills in its form.
import { useEffect, useRef, useState } from "preact/hooks";
import { errorMessage } from "../lib/format";

const TYPING_PAUSE_MS = 200;

interface Outcome<T> {
  plan?: T;
  error?: string;
}

/** Runs `dryRun`, and again whenever `input` changes. Undefined until the outcome for the present input is known. */
export function useDryRun<T>(input: string | number, dryRun: () => Promise<T>): Outcome<T> | undefined {
  const [result, setResult] = useState<Outcome<T> & { input: string | number }>();
  const latest = useRef(dryRun);
  latest.current = dryRun;
  useEffect(() => {
    let active = true;
    const run = async () => {
      const outcome = await latest.current().then(
        (plan) => ({ plan }),
        (error: unknown) => ({ error: errorMessage(error) }),
      );
      if (active) setResult({ input, ...outcome });
    };
    const timer = setTimeout(() => void run(), TYPING_PAUSE_MS);
    return () => {
      active = false;
      clearTimeout(timer);
    };
  }, [input]);
  return result?.input === input ? result : undefined;
}
