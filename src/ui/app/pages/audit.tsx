// The audit log. The server filters it, so the filters are those of `swarm audit`.
import { ShieldCheck } from "lucide-preact";
import type { AuditRecord } from "../api/types";
import {
  Button,
  Card,
  closeDialog,
  Dialog,
  Empty,
  Facts,
  Loaded,
  None,
  Notice,
  openDialog,
  Page,
  SelectFilter,
  StateBadge,
  Table,
  type Column,
} from "../components";
import { dateTime } from "../lib/format";
import { href, withQuery } from "../lib/url";
import { isNarrow, isPhone } from "../state/display";
import { useResource } from "../state/resource";
import { param, setParams } from "../state/router";
import { auditVersion } from "../state/store";

interface AuditResponse {
  /** Oldest first. */
  Records: AuditRecord[];
  More: boolean;
  Stale: boolean;
}

const PAGE_SIZE = 100;
const TEXT_FILTERS = [
  ["user", "User"],
  ["action", "Action"],
  ["object", "Object"],
  ["stack", "Stack"],
] as const;

function userName({ User: { Kind, Name, Login } }: AuditRecord): string {
  return (Name || Kind) + (Login && Login !== Name ? ` (${Login})` : "");
}

function details({ Fields, Detail, Count, Status }: AuditRecord): string {
  return [Fields.join(", "), Detail, Status > 0 && `HTTP ${Status}`, Count > 1 && `${Count} requests`]
    .filter(Boolean)
    .join("; ");
}

function RecordDialog({ record }: { record: AuditRecord }) {
  return (
    <Dialog label="Audit record">
      <h2>Audit record {record.ID}</h2>
      <div class="dialog-body">
        <Facts
          items={[
            ["Time", dateTime(record.Time)],
            ["User", `${userName(record)}, ${record.User.Kind}`],
            ["Action", record.Action],
            ["Object", record.Object],
            ["Stack", record.Stack],
            ["Result", <StateBadge state={record.Result} />],
            ["Client", [record.Address || "Unix socket", record.Dashboard && "dashboard"].filter(Boolean).join(", ")],
            ["Node", record.Node],
            ["Details", details(record)],
          ]}
        />
      </div>
      <footer>
        <Button onClick={closeDialog}>Close</Button>
      </footer>
    </Dialog>
  );
}

function Time({ record }: { record: AuditRecord }) {
  return (
    <button
      type="button"
      class="link"
      aria-haspopup="dialog"
      onClick={() => openDialog(<RecordDialog record={record} />)}
    >
      {dateTime(record.Time)}
    </button>
  );
}

/** A phone has no room for the columns of the object, the user and the details. */
function Action({ record }: { record: AuditRecord }) {
  return (
    <>
      <code>{record.Action}</code>
      {isPhone.value && <p class="muted">{`${record.Object} by ${userName(record)}`}</p>}
      {isPhone.value && record.Detail && <p class="muted">{record.Detail}</p>}
    </>
  );
}

const columns = (narrow: boolean): Column<AuditRecord>[] => [
  { title: "Time", width: narrow ? "108px" : "178px", wrap: true, cell: (record) => <Time record={record} /> },
  { title: "User", width: "12%", hide: "phone", cell: userName },
  { title: "Action", wrap: true, cell: (record) => <Action record={record} /> },
  { title: "Object", hide: "phone", wrap: true, cell: ({ Object }) => Object || <None /> },
  { title: "Result", width: "106px", cell: ({ Result }) => <StateBadge state={Result} /> },
  { title: "Details", width: "22%", hide: "phone", wrap: true, cell: (record) => details(record) || <None /> },
];

export function AuditPage() {
  const filters = Object.fromEntries(
    [...TEXT_FILTERS.map(([name]) => name), "result"].map((name) => [name, param(name)]),
  );
  const filtered = Object.values(filters).some(Boolean);
  const before = param("before");
  const log = useResource<AuditResponse>(withQuery("/audit", { ...filters, before, limit: PAGE_SIZE }), {
    version: before ? undefined : auditVersion.value,
  });
  const oldest = log.data?.More ? log.data.Records[0] : undefined;
  const none = (
    <Empty icon={ShieldCheck} title={filtered ? "No record matches" : "No records yet"}>
      {filtered
        ? "Names must match exactly. An action is like service.update, service or update."
        : "Changes, shells and denied requests are recorded here."}
    </Empty>
  );
  return (
    <Page title="Audit" subtitle="Who changed what, opened a shell, or was denied.">
      <div class="toolbar">
        {TEXT_FILTERS.map(([name, label]) => (
          // Uncontrolled, so that a new record does not reset what is being typed. It applies on Enter or on leaving.
          <input
            key={name}
            class="short"
            type="search"
            aria-label={label}
            placeholder={label}
            ref={(input) => {
              if (input && input !== document.activeElement) input.value = filters[name] ?? "";
            }}
            onInput={(event) => {
              if (event.currentTarget.value === "") setParams({ [name]: "", before: "" });
            }}
            onChange={(event) => setParams({ [name]: event.currentTarget.value.trim(), before: "" })}
          />
        ))}
        <SelectFilter
          label="Result"
          name="result"
          all="Any result"
          position="before"
          options={["success", "failure", "denied", "unknown"]}
        />
      </div>
      {log.data?.Stale && <Notice tone="warn">There is no leader, so the newest records may be missing.</Notice>}
      <Card flush>
        <Loaded resource={log}>
          {({ Records }) => (
            <Table
              label="Audit records"
              columns={columns(isNarrow.value)}
              rows={[...Records].reverse()}
              rowKey={({ ID }) => ID}
              empty={none}
            />
          )}
        </Loaded>
      </Card>
      <div class="row" onClick={() => scrollTo(0, 0)}>
        {before && (
          <a class="button" href={href(["audit"], filters)}>
            Newest records
          </a>
        )}
        {oldest && (
          <a class="button" href={href(["audit"], { ...filters, before: oldest.ID })}>
            Older records
          </a>
        )}
      </div>
    </Page>
  );
}
