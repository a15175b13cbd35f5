// The controls that choose which lines are loaded.
import { Button } from "../../../components";
import { count, dateTime } from "../../../lib/format";
import { param, setParams } from "../../../state/router";
import { isFiltered, TAILS, type Selection } from "./selection";

/** Shown in the browser's time zone, and kept in the URL as Unix seconds, so that a link means the same everywhere. */
function TimeFilter({ label, name, value }: { label: string; name: "since" | "until"; value: number | undefined }) {
  const apply = ({ currentTarget }: { currentTarget: HTMLInputElement }) => {
    const seconds = Date.parse(currentTarget.value) / 1000;
    // The field has no seconds, and a range includes its last minute.
    const bound = name === "until" ? seconds + 60 : seconds;
    setParams({ [name]: seconds > 0 ? String(bound) : "" });
  };
  const shown = value ? dateTime(value * 1000 - (name === "until" ? 1 : 0)).slice(0, 16) : "";
  return (
    <label class="check">
      {label}
      {/* Uncontrolled, so that a new line does not reset what is being typed. */}
      <input
        type="datetime-local"
        ref={(input) => {
          if (input && input !== document.activeElement) input.value = shown;
        }}
        onChange={apply}
      />
    </label>
  );
}

export function RangeControls({ selection, single }: { selection: Selection; single: boolean | undefined }) {
  const tailLabel = (lines: Selection["tail"]) => {
    if (lines === "all") return single ? "All lines" : "All, with removed tasks";
    return `Last ${count(lines)}${single ? "" : " per task"}`;
  };
  return (
    <>
      <TimeFilter label="Since" name="since" value={selection.since} />
      <TimeFilter label="Until" name="until" value={selection.until} />
      <select
        aria-label="Earlier lines to load"
        value={selection.tail}
        disabled={isFiltered(selection)}
        onChange={(event) => setParams({ tail: event.currentTarget.value })}
      >
        {TAILS.map((lines) => (
          <option value={lines}>{tailLabel(lines)}</option>
        ))}
      </select>
      {param("q") && !selection.text && (
        <Button onClick={() => setParams({ grep: param("q") })}>Search all lines</Button>
      )}
      {isFiltered(selection) && <Button onClick={() => setParams({ since: "", until: "", grep: "" })}>Reset</Button>}
    </>
  );
}
