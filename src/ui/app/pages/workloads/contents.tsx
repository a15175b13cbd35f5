// Secrets and configs. The API never returns a secret's content.
import { FileText, KeyRound, Plus } from "lucide-preact";
import { api, path } from "../../api/client";
import type { Content } from "../../api/types";
import {
  ActionButton,
  Ago,
  Card,
  Empty,
  Facts,
  Labels,
  Loaded,
  None,
  Page,
  SearchFilter,
  ServiceLink,
  StackLink,
  Table,
  type Column,
} from "../../components";
import { matches } from "../../lib/list";
import { href } from "../../lib/url";
import { useResource } from "../../state/resource";
import { param } from "../../state/router";
import { configs, secrets } from "../../state/store";
import { inline, NotFound, ServiceLinks } from "./common";
import { configText, whyNoText, type ConfigDetails } from "./config-text";
import { DryRunDialog } from "./diff/dry-run-dialog";
import { ChangeSecretDialog, CreateSecretDialog } from "./secret-forms";

type Kind = "secret" | "config";

function Remove({ kind, content }: { kind: Kind; content: Content }) {
  const { ID, Name, Stack } = content;
  if (content.UsedBy.length > 0) return null;
  return (
    <ActionButton label="Remove" small need={{ stack: Stack }}>
      <DryRunDialog
        title={`Remove ${kind} ${Name}`}
        command={["swarm", kind, "rm", Name]}
        confirm="Remove"
        destructive
        request={(dryRun) => api.delete(path`/${kind}s/${ID}`, { query: { dryRun } })}
        done={`Removed ${Name}`}
      >
        <p>Its content is deleted, and no service can be rolled back to a version that used it.</p>
      </DryRunDialog>
    </ActionButton>
  );
}

const columns = (kind: Kind): Column<Content>[] => [
  {
    title: "Name",
    sort: ({ Name }) => Name,
    cell: ({ Name }) => (kind === "config" ? <a href={href(["configs", Name])}>{Name}</a> : Name),
  },
  {
    title: "Stack",
    width: "16%",
    hide: "narrow",
    sort: ({ Stack }) => Stack ?? "",
    cell: ({ Stack }) => (Stack ? <StackLink name={Stack} /> : <None />),
  },
  {
    title: "Used by",
    hide: kind === "secret" ? "phone" : undefined,
    cell: (content) => <ServiceLinks ids={content.UsedBy} />,
  },
  { title: "Version", width: "90px", hide: "phone", cell: ({ ContentVersion }) => ContentVersion },
  {
    title: "Updated",
    width: "110px",
    hide: "phone",
    sort: ({ UpdatedAt }) => UpdatedAt,
    cell: ({ UpdatedAt }) => <Ago time={UpdatedAt} />,
  },
  {
    title: "",
    width: kind === "secret" ? "176px" : "104px",
    align: "right",
    cell: (content) => (
      <span class="cell-actions">
        <Remove kind={kind} content={content} />
        {kind === "secret" && (
          <ActionButton label="Change" small need={{ stack: content.Stack }}>
            <ChangeSecretDialog choices={[content]} />
          </ActionButton>
        )}
      </span>
    ),
  },
];

const KINDS = {
  secret: {
    title: "Secrets",
    table: secrets,
    icon: KeyRound,
    subtitle: "Their values are never shown. Only the tasks that mount a secret can read it.",
  },
  config: {
    title: "Configs",
    table: configs,
    icon: FileText,
    subtitle: "Files for services. New content starts a rolling update of those that mount it.",
  },
};

export function ContentsPage({ kind }: { kind: Kind }) {
  const { title, table, icon, subtitle } = KINDS[kind];
  const empty = <Empty icon={icon} title={`No ${kind}s`} command={["swarm", kind, "create", "NAME", "FILE"]} />;
  const create = kind === "secret" && (
    <ActionButton label="Create a secret" icon={Plus} variant="primary" need={{ stack: undefined }}>
      <CreateSecretDialog />
    </ActionButton>
  );
  return (
    <Page title={title} subtitle={subtitle} actions={create}>
      <div class="toolbar">
        <SearchFilter label={`Filter ${kind}s`} />
      </div>
      <Card flush>
        <Table
          label={title}
          columns={columns(kind)}
          rows={table.all.filter(({ Name, Stack }) => matches(param("q"), Name, Stack))}
          rowKey={({ ID }) => ID}
          sort="name"
          empty={table.all.length === 0 ? empty : undefined}
        />
      </Card>
    </Page>
  );
}

export function ConfigPage({ name }: { name: string }) {
  const config = configs.find(name);
  const details = useResource<ConfigDetails>(config && path`/configs/${config.ID}`, { version: config?.Version });
  if (!config) return <NotFound kind="config" name={name} />;
  const spec = details.data?.Spec;
  return (
    <Page title={config.Name} crumbs={[["Configs", href(["configs"])]]}>
      <Card title="Details">
        <Facts
          items={[
            ["Stack", config.Stack && <StackLink name={config.Stack} />],
            ["Used by", inline(config.UsedBy.map((id) => <ServiceLink id={id} />)) ?? <None />],
            ["Version", config.ContentVersion],
            ["Updated", <Ago time={config.UpdatedAt} />],
            ["Template driver", spec?.Templating?.Name],
            ["Labels", <Labels labels={spec?.Labels} />],
          ]}
        />
      </Card>
      <Card flush title="Content">
        <Loaded resource={details}>
          {(data) => {
            const text = configText(data);
            return text === undefined ? (
              <Empty icon={FileText} title={whyNoText(data)} />
            ) : (
              <pre class="config-text">{text}</pre>
            );
          }}
        </Loaded>
      </Card>
    </Page>
  );
}
