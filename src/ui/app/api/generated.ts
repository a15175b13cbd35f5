// Generated from src/api-types: REGENERATE=1 cargo test -p api-types typescript
import type * as Engine from "./engine";


/**
 * Where a published port can be reached.
 */
export type Address = { Service: string, Text: string,
/**
 * The text is a URL that a browser can open.
 */
IsLink: boolean, };

export type Attempts = { LastSuccess: string | null, LastAttempt: string | null, Next: string | null, Error: string,
/**
 * The number of the last request, and that of the last one which an attempt has served.
 */
Requested: number, Served: number, };

export type AuditPage = { Records: Array<AuditRecord>,
/**
 * The limit has left matching records out.
 */
More: boolean,
/**
 * There is no leader, and this is the manager's last known state.
 */
Stale: boolean, };

export type AuditRecord = { ID: number, Time: string, User: AuditUser, Address: string, Dashboard: boolean, Node: string, Action: string, Object: string, Stack: string, Fields: Array<string>, Detail: string, Result: string, Status: number, Count: number, };

export type AuditUser = { Kind: string, Name: string, Login: string, };

export type Autoscale = { Min: number, Max: number, Reason?: string, };

/**
 * An entry of `GET /backups`: one repository, and how it is doing.
 */
export type Backup = { Target: string,
/**
 * Empty for the cluster's state.
 */
Volume: string, Service: string | null, Mode: string | null, Paused: boolean, Snapshot: string,
/**
 * In nanoseconds.
 */
Frozen: number, Backup: Attempts,
/**
 * `None` if it is not verified.
 */
Verification: Attempts | null, Retention: Attempts, Check: Attempts,
/**
 * For PostgreSQL: the time up to which its log is archived, or else why it is not archived.
 */
LogUntil?: string, LogObstacle?: string, Problem: string, Status: Status,
/**
 * With `progress=1`, while a node is at work on a request.
 */
Progress?: Transfer, };

export type CanaryStatus = { Tasks: number,
/**
 * All canaries have been up since then.
 */
Since?: string, };

/**
 * Also in `GET /routes`. Its times are in RFC 3339.
 */
export type CertificateStatus = { Source: string, State: string, Issuer?: string, ExpiresAt?: string, Error?: string, NextAttemptAt?: string, };

export type ChangedObject = { Action: ObjectAction, Kind: string, ID: string, Name: string,
/**
 * Specs of the Engine API, without the contents of secrets and configs.
 */
Before?: object, After?: object, ContentChanged?: boolean, };

export type CheckpointReason = "release" | "restore" | "request";

export type Cluster = { ID: string,
/**
 * The manager that serves the stream.
 */
NodeID?: string,
/**
 * If false, all rows are the last known state.
 */
Quorum: boolean, LeaderID?: string, Managers: number, Reachable: number, Needed: number, MayFail: number, };

export type ClusterUsage = { Nodes: Array<NodeUsage>, Services: Array<ServiceUsage>, Containers: Array<ContainerUsage>, Missing: Array<MissingNode>, };

export type ClusterVolume = { Name: string,
/**
 * The node that holds it. Empty if it has no record.
 */
NodeID?: string, Node?: string,
/**
 * The IDs of the tasks that it keeps on that node.
 */
Tasks: Array<string>, Move: VolumeMove | null,
/**
 * Why its last move has failed.
 */
Error: string, StandbyNode: string | null,
/**
 * In a list: its node is drained, and the cluster is about to move it to its standby's node.
 */
AwaitsSwitchOver?: boolean,
/**
 * The record has outlived its data.
 */
Removed: boolean, Generation: number | null,
/**
 * With `copies=1`, the current one first.
 */
Copies?: Array<NodeCopy>, };

/**
 * The response to `GET /cluster-volumes`.
 */
export type ClusterVolumes = { Volumes: Array<ClusterVolume>,
/**
 * The tasks that stay with a host directory, each with the ID of that node.
 */
HostDirectoryTasks: { [key in string]: string },
/**
 * By node ID, with `copies=1`. A node that did not respond is absent.
 */
FreeBytes?: { [key in string]: number },
/**
 * Docker sends `null` for none.
 */
Warnings?: Array<string>, WarningCodes?: Array<string>, };

export type ContainerUsage = { ID: string, Name: string, NodeID: string, NodeName: string,
/**
 * Both are empty for a standalone container.
 */
TaskID: string, ServiceID: string, MemoryLimit: number, Usage: Usage, };

/**
 * A secret or a config.
 */
export type Content = { ContentVersion: number,
/**
 * The IDs of the services that mount it, or whose routes need it.
 */
UsedBy: Array<string>, ID: string, Version: number, Name: string, Stack?: string, CreatedAt: number, UpdatedAt: number, };

export type CopyState = "current" | "outdated" | "replaced" | "missing" | "unreachable" | "not placed" | "newer copy" | "equal copy" | "incoming copy" | "restored copy" | "old copy" | "given-up copy" | "separate copy" | "unknown";

export type DryRun = { Objects: Array<ChangedObject>,
/**
 * This and the next two are empty with `dryRun=objects`.
 */
Tasks: Array<TaskStep>, Services: Array<Outlook>,
/**
 * The change was played to its end.
 */
Whole: boolean,
/**
 * The deploy would copy the stack's volumes before it changes anything.
 */
TakesCheckpoint?: boolean,
/**
 * What the change means for data and for what is public.
 */
Summary?: Array<Section>,
/**
 * Docker sends `null` for none.
 */
Warnings?: Array<string>, WarningCodes?: Array<string>, };

export type FileNote = { File?: string, Line?: number, Column?: number, Path?: string, Message: string,
/**
 * Of a warning.
 */
Code?: string, };

/**
 * The response to `POST /stacks/{name}/plan`. It has no plan if it has errors.
 */
export type FilePlan = { Errors: Array<FileNote>, Warnings: Array<FileNote>, Plan?: DryRun,
/**
 * Ties a deploy to this plan.
 */
Ticket?: object,
/**
 * The stored file, if the deploy would replace or delete it.
 */
Replaces?: string, };

/**
 * A reason, with the service that it is about.
 */
export type Finding = {
/**
 * Empty if it is about none.
 */
Service: string, Suspect?: Suspect, Cause: string, Text: string, };

/**
 * What happens to one object.
 */
export type LossEffect = { Outcome: LossOutcome, Kind: LossKind, Name: string, Message: string,
/**
 * What to do beforehand. Empty if nothing is needed.
 */
Remedy: string, };

/**
 * An item of the response to `GET /loss-plan`.
 */
export type LossForecast = { NodeID: string, Node: string, Effects: Array<LossEffect>, };

export type LossKind = "cluster" | "node" | "service" | "volume" | "directory";

/**
 * The worst first.
 */
export type LossOutcome = "no-quorum" | "data-lost" | "down" | "cut-off" | "unknown" | "degraded" | "restarts" | "survives";

export type ManagerSession = { Authenticated: boolean,
/**
 * "none" if the connection needs no login.
 */
Login: 'token' | 'link' | 'none',
/**
 * Of the token.
 */
Name: string, ReadOnly: boolean,
/**
 * `None` stands for all.
 */
Stacks: Array<string> | null, Node: string | null, Version: string, HasLeader: boolean,
/**
 * The highest that the manager supports.
 */
FeatureLevel: number, Managers: Array<SessionManager>, };

/**
 * Something that has happened to the stack.
 */
export type Mark = {
/**
 * In Unix milliseconds.
 */
Time: number, Kind: MarkKind, Text: string, };

/**
 * The history stores the position of each variant, so a new one goes to the end.
 */
export type MarkKind = "release" | "backup" | "restore" | "failover" | "problem";

export type MissingNode = { ID: string, Name: string,
/**
 * Completes "node NAME ...".
 */
Reason: string, };

export type MovePhase = "copy" | "cutover";

export type MovedVolume = { Name: string, Size: number, };

export type Network = { Driver: string, Subnets?: Array<string>, Internal?: boolean, Attachable?: boolean, Ingress?: boolean, Policy?: Engine.Policy, Reason?: string, ID: string, Version: number, Name: string, Stack?: string, CreatedAt: number, UpdatedAt: number, };

export type Node = { ID: string, Version: number, Name: string, Status: Status, Role: 'manager' | 'worker', Availability: 'active' | 'pause' | 'drain', State: 'ready' | 'down' | 'unknown' | 'disconnected', Message?: string, Since: number,
/**
 * Gossip does not reach it, although it may not be marked down yet.
 */
Suspected?: boolean, Leader?: boolean, Addr?: string, Labels?: { [key in string]: string }, Platform?: string, EngineVersion?: string, NanoCPUs?: number, MemoryBytes?: number, Conditions: Array<NodeCondition>, };

export type NodeCondition = { Type: string, Message: string, };

export type NodeCopy = { NodeID: string, Node: string, State: CopyState,
/**
 * It rises when a task starts on the copy.
 */
Generation: number | null,
/**
 * Negative if unknown.
 */
Size: number, Users: Array<string>,
/**
 * The ID of the import that filled it, until a container is given the volume.
 */
UnusedImport: string | null, };

export type NodeUsage = { ID: string, Name: string, CPUs: number, MemoryTotal: number, DiskUsed: number, DiskTotal: number, Containers: number, Usage: Usage, };

export type ObjectAction = "create" | "update" | "keep" | "remove";

export type ObjectVersion = { Index: number, };

export type Order = "start-first" | "stop-first";

export type Outcome = "in-progress" | "good" | "failed" | "superseded";

/**
 * How a service would stand in the end.
 */
export type Outlook = { ID: string, Name: string, Up: number, Wanted: number, Job: boolean, IsRemoved?: boolean,
/**
 * It would be left with too few tasks.
 */
IsShort?: boolean, Message: string, };

/**
 * As in `swarm status`.
 */
export type Problem = { ID: string, Kind: string, Name: string,
/**
 * Tells the problems of one object apart.
 */
Code: string, Severity: string, Status: Status,
/**
 * Its place in the list, the most urgent first.
 */
Rank: number,
/**
 * Absent if it has only just been found.
 */
Since?: number, Message: string, Remedy: string,
/**
 * Present if a command of the remedy can give up data.
 */
Caution?: string,
/**
 * Its section of the runbook.
 */
Runbook: string,
/**
 * The cause is gone, but not for long enough.
 */
Recovering?: boolean, MutedUntil?: number,
/**
 * This and the next two are the objects that it is about.
 */
Stacks: Array<string>, ServiceID?: string, NodeID?: string, };

/**
 * What stands between a volume and its loss. Times are Unix milliseconds.
 */
export type Protection = {
/**
 * The worst of its targets.
 */
Backup: Status,
/**
 * The backups go on, so one can be requested.
 */
IsBackedUp: boolean, BackedUpAt: number | null, VerifiedAt: number | null,
/**
 * `None` if it has none and asks for none.
 */
Standby: Status | null, StandbyAt: number | null,
/**
 * Its data is out of reach, and its standby could take over.
 */
CanPromote: boolean, };

/**
 * An entry of `Hazards` in the body of an error.
 */
export type RefusedHazard = {
/**
 * Text, because a newer manager may know more codes than its client.
 */
Code: string,
/**
 * The name of a service or a stack.
 */
Object: string,
/**
 * What would happen.
 */
Message: string,
/**
 * How to go on without that.
 */
Remedy: string,
/**
 * Whether this caller may accept it.
 */
CanAccept: boolean, };

/**
 * An entry of the response to a request for backups or verifications.
 */
export type Requested = { Target: string, Volume: string,
/**
 * See [`Attempts::requested`].
 */
Request: number, };

export type Restore = { ID: number, Request: RestoreRequest, State: RestoreState, Started: string, Images: Array<RestoredImage>, Stacks: Array<RestoredStack>,
/**
 * Those of its stacks too.
 */
Errors: Array<string>,
/**
 * Docker sends `null` for none.
 */
Warnings?: Array<string>, WarningCodes?: Array<string>, };

/**
 * The body of `POST /restores` and `POST /restores/plan`.
 */
export type RestoreRequest = { Scope: RestoreScope, Stack: string, As: string,
/**
 * The stack itself gets the name `copy`, with its present data.
 */
Rename?: boolean,
/**
 * The copy's containers may connect to the outside.
 */
AllowOutbound?: boolean, Target: string, At: string, FromCluster: string,
/**
 * The number of a checkpoint to take in place of a backup. The stack then gets its revision too.
 */
Checkpoint?: number,
/**
 * Only for a plan: take the checkpoint of `swarm undo`, whose number the response has. A start that is sent twice would
 * otherwise undo itself.
 */
LastCheckpoint?: boolean, };

export type RestoreScope = "stack" | "lost" | "cluster" | "volumes";

export type RestoreState = "planning" | "running" | "succeeded" | "failed";

/**
 * In order.
 */
export type RestoreStep = "queued" | "downloading" | "stopping" | "installing" | "starting" | "done" | "failed";

export type RestoredImage = { Name: string, HasEnded: boolean, };

export type RestoredStack = { Name: string, Step: RestoreStep, Volumes: Array<RestoredVolume>,
/**
 * The services that are stopped and started again.
 */
Restarts: Array<string>,
/**
 * The services that a user has stopped, and that stay so.
 */
Stopped: Array<string>,
/**
 * The completed services that run again.
 */
Reruns: Array<string>,
/**
 * While it is starting: each service that does not run yet, with the reason.
 */
Waiting: Array<string>,
/**
 * Its services stay stopped until the restore is cancelled or repeated.
 */
IsLeftStopped: boolean,
/**
 * The revision that a checkpoint brings back.
 */
Revision?: number,
/**
 * The number of the checkpoint that has the replaced data.
 */
KeptAs?: number, };

export type RestoredVolume = { Name: string, Node: string, Snapshot: string, Time: string, Size: number,
/**
 * Known only from `GET /restores/{id}`.
 */
Downloaded: number, IsInstalled: boolean,
/**
 * `snapshot` is the ID of an entry of the trash.
 */
IsFromTrash: boolean,
/**
 * The database's log is replayed on the snapshot, and the time is that of the result.
 */
IsReplayed: boolean,
/**
 * The ID that the replaced copy gets in the trash, or empty.
 */
KeptAs: string,
/**
 * The node that keeps the previous copy, or empty.
 */
KeptOn: string, };

export type RevisionHeader = { Revision: number, WrittenAt: string, Author?: string, Caller?: string, Commit?: string,
/**
 * It was not deployed as a whole.
 */
Found?: boolean, Restores?: number,
/**
 * `None` if it was deployed below feature level 5.
 */
Outcome?: Outcome,
/**
 * It is the cluster's own rollback.
 */
IsAutomatic?: boolean, Failure?: Finding,
/**
 * The cluster has the compose file that belongs to it.
 */
HasFile?: boolean, };

/**
 * An update or a rollback that is under way or has paused.
 */
export type Rollout = { Status: Status,
/**
 * In Unix milliseconds.
 */
StartedAt: number, CanPromote: boolean,
/**
 * False during a rollback, where it would lead to the version that is being left.
 */
CanRollBack: boolean, };

/**
 * How far a rollout is in one slot.
 */
export type RolloutStep = "updated" | "failed" | "starting" | "old";

export type RouteHistory = {
/**
 * Its host and path.
 */
Route: string, Service: string, Requests: Array<number | null>,
/**
 * Those with a server error, and those whose client gave up waiting.
 */
Errors: Array<number | null>,
/**
 * Percentiles of the seconds until the response began.
 */
Median: Array<number | null>, P95: Array<number | null>, };

export type RouteRow = { ID: string, URL: string, Status: Status, ServiceID: string, Service: string, Stack?: string, ScalesToZero?: boolean, Backends: number, Certificate?: CertificateStatus, };

export type Run = { Iteration: number, State: string, DueAt?: string, StartedAt: string, EndedAt?: string, Error?: string, };

export type ScheduleStatus = { NextRun?: string, Active: Array<Run>, Ended: Array<Run>, Skipped: number, LastSkipped?: SkippedRun, };

export type Section = { Title: string, Items: Array<string>,
/**
 * It names something that would be deleted for good.
 */
IsLoss: boolean, };

export type Service = { Status: Status, Image: string, Mode: 'replicated' | 'global' | 'replicated-job' | 'global-job', Job: boolean, Revision: number, SpecVersion: number,
/**
 * As in its progress.
 */
State: ServiceState, StateReason?: string,
/**
 * Replicas have been missing for longer than a start takes.
 */
Late?: boolean,
/**
 * Why one of its routes cannot be reached.
 */
RouteFault?: string,
/**
 * The task whose log is most likely to say why it fails.
 */
SuspectID?: string, Stopped?: boolean, Up: number, Desired: number, Completed?: number,
/**
 * Of its current tasks, since their last update.
 */
Restarts: number,
/**
 * Why it has too few tasks.
 */
Reason?: string,
/**
 * It is scaled to zero until a request arrives.
 */
Asleep?: boolean, Autoscale?: Autoscale, Ports?: Engine.Port[], Networks?: Array<string>, Secrets?: Array<string>, Configs?: Array<string>, Rollout?: Rollout, UpdateStatus?: UpdateStatus, Schedule?: Engine.Schedule, ScheduleStatus?: ScheduleStatus, ID: string, Version: number, Name: string, Stack?: string, CreatedAt: number, UpdatedAt: number, };

/**
 * Of all its tasks together.
 */
export type ServiceHistory = {
/**
 * Without the name of the stack, as all names here.
 */
Name: string,
/**
 * The mean, in cores.
 */
CPU: Array<number | null>,
/**
 * The bytes in the highest sample.
 */
Memory: Array<number | null>, Restarts: Array<number>, };

/**
 * How far the present version of a service is.
 */
export type ServiceState = "working" | "blocked" | "failing" | "watching" | "ready" | "completed" | "scheduled" | "idle" | "canary" | "paused" | "stopped" | "failed" | "rolled-back";

export type ServiceUsage = { ID: string, Name: string, Tasks: number,
/**
 * 0 if any task has none.
 */
MemoryLimit: number, Usage: Usage, Traffic?: TrafficRates, };

export type SessionManager = { Name: string, Address: string, Self: boolean, };

export type SkippedRun = { DueAt: string, Reason: string, };

/**
 * The requests to one path that took at least 100 ms. Times are in seconds.
 */
export type SlowPath = {
/**
 * With its host, and with `*` in place of IDs.
 */
Path: string, Requests: number, Mean: number, Longest: number, };

export type Snapshot = { ID: string, Time: string, Size: number, Cluster: string | null,
/**
 * `cluster`, `dump` or `files`.
 */
Content: string, };

export type Stack = { ID: string, Name: string, Status: Status,
/**
 * The tasks of the services that are meant to keep running.
 */
Up: number, Desired: number,
/**
 * Its published ports.
 */
Addresses: Array<Address>, CanRollBack: boolean, CanStop: boolean, CanStart: boolean,
/**
 * It has a checkpoint.
 */
CanUndo: boolean,
/**
 * This and the rest are absent if only Docker's CLI has deployed it.
 */
Version?: number, Revision?: number, Outcome?: Outcome, UpdatedAt?: number, Author?: string, };

/**
 * The response to `GET /stacks/{id}`.
 */
export type StackRecord = { ID: string, Version: ObjectVersion, CreatedAt: string, UpdatedAt: string, Name: string, ExpiresAt?: string,
/**
 * Newest first.
 */
Revisions: Array<RevisionHeader>, };

/**
 * Columns with one entry for each step, oldest first. `None` is a gap: nothing was measured.
 */
export type StackReport = {
/**
 * The length of a step in seconds.
 */
Step: number,
/**
 * The start of each step in Unix seconds.
 */
Time: Array<number>,
/**
 * How much of each step was recorded. A rate is a count divided by this.
 */
Seconds: Array<number>,
/**
 * Of all routes together.
 */
Traffic: TrafficHistory, Routes: Array<RouteHistory>, Services: Array<ServiceHistory>, Volumes: Array<VolumeHistory>,
/**
 * The path at which clients waited longest in total, in each step and in the whole period.
 */
SlowestPath: Array<string | null>, SlowestPaths: Array<SlowPath>,
/**
 * Oldest first.
 */
Marks: Array<Mark>,
/**
 * Docker sends `null` for none.
 */
Warnings?: Array<string>, WarningCodes?: Array<string>, };

/**
 * An entry of `GET /stacks/{name}/snapshots`: a complete backup of the stack, or a checkpoint.
 */
export type StackSnapshot = { ID: string,
/**
 * RFC 3339, as all times here.
 */
Time: string,
/**
 * Of the volume with the oldest data. A volume that was not due keeps its snapshot from an earlier backup.
 */
OldestTime: string, Size: number, Revision: number,
/**
 * Of that volume too.
 */
OldestRevision: number, Target: string, Cluster: string,
/**
 * Whether a restore takes it without naming its cluster.
 */
IsOwn: boolean, Volumes: Array<string>,
/**
 * Those of them whose snapshot has been deleted. A restore passes over such a backup.
 */
Missing: Array<string>,
/**
 * Its databases can be restored to any second up to this time.
 */
LogUntil?: string,
/**
 * Set for a checkpoint, whose number is the ID.
 */
Checkpoint?: CheckpointReason,
/**
 * The volumes of a checkpoint whose node does not respond.
 */
Unreachable?: Array<string>, };

/**
 * An entry of `GET /stacks/{id}/volumes`.
 */
export type StackVolume = { Name: string,
/**
 * Nodes report that with a delay.
 */
HasData: boolean, };

export type StandbyCopy = { NodeID: string, Node: string,
/**
 * In Unix milliseconds. The copy has every write that was acknowledged before it.
 */
Time: number, AgeMs: number, FrozenMs: number, SentBytes: number, SizeBytes: number, };

/**
 * Volumes that are copied and promoted as one: an entry of `GET /standbys`, and the response to a promotion.
 */
export type StandbyGroup = { Volumes: Array<string>,
/**
 * The node that has the volumes.
 */
Node: string, Copy: StandbyCopy | null,
/**
 * Those of the volumes whose standby has every commit of their database.
 */
Lossless?: Array<string>,
/**
 * Those that ask for that, and do not have it now.
 */
NotInSync?: Array<string>, IsAutomatic: boolean,
/**
 * A switch-over, a promotion or the cutover of a move or a restore is under way.
 */
IsMoving: boolean,
/**
 * A task on that node may still be writing to them.
 */
MayHaveWriters: boolean,
/**
 * A promotion waits for their leases until this long after the loss of the node. Zero if it need not wait.
 */
LeaseWaitMs: number,
/**
 * Why the tasks would not start on the standby's node, or empty.
 */
Misfit: string,
/**
 * Why the last round failed, or empty.
 */
Error: string,
/**
 * What `swarm status` reports about it, or empty.
 */
Problem: string,
/**
 * Only in the response to a promotion: [`Self::promotion_effects`].
 */
Effects?: Array<string>,
/**
 * Docker sends `null` for none.
 */
Warnings?: Array<string>, WarningCodes?: Array<string>, };

/**
 * The response to `POST /cluster-volumes/{name}/move` and `POST /stacks/{name}/move`.
 */
export type StartedMove = { NodeID: string, Node: string, Volumes: Array<MovedVolume>,
/**
 * The services that stop for the last pass.
 */
Restarts: Array<string>, };

/**
 * An entry of the response to `POST /cluster-volumes/restore` and `POST /trash/undelete`.
 */
export type StartedRestore = { Name: string,
/**
 * The restore that also runs migrations again, if one is needed.
 */
Restore: number | null, NodeID: string, Node: string, Snapshot: Snapshot,
/**
 * `snapshot` stands for an entry of the trash.
 */
IsFromTrash: boolean,
/**
 * The database's log is replayed on the snapshot, and the time is that of the result.
 */
IsReplayed: boolean,
/**
 * The ID that the replaced copy gets in the trash.
 */
KeptAs: string | null,
/**
 * The node that keeps the previous copy.
 */
KeptOn: string | null,
/**
 * Docker sends `null` for none.
 */
Warnings?: Array<string>, WarningCodes?: Array<string>, };

export type Status = {
/**
 * One or two words for people, such as `healthy`. Programs go by the tone.
 */
Label: string, Tone: Tone,
/**
 * Empty if the label says it all.
 */
Reason: string, };

/**
 * The response to `GET /stacks/{name}/file`.
 */
export type StoredFile = { Dialect: string, CanKeep: boolean, File?: string,
/**
 * The names of those that were given with it. Their values are not stored.
 */
Variables?: Array<string>,
/**
 * The stack has changed since the file was deployed.
 */
Changed?: boolean, };

export type Suspect = { ID: string, Slot: number, TTY: boolean, };

export type Task = { ID: string, ServiceID: string,
/**
 * Absent for a global service.
 */
Slot?: number, NodeID?: string, Status: Status, Phase: TaskPhase,
/**
 * Present for the task that shows how far a rollout is in its slot.
 */
Rollout?: RolloutStep, State: string,
/**
 * Absent means "running".
 */
Desired?: string, Since: number, CreatedAt: number, Up?: boolean,
/**
 * It is still wanted, but was created from an earlier spec.
 */
Outdated?: boolean,
/**
 * It has ended, and it matches the service's current spec.
 */
UpToDate?: boolean, SpecVersion: number,
/**
 * Why it waits, or why it failed.
 */
Reason?: string, Health?: string, Ready?: boolean, ExitCode?: number, OOMKilled?: boolean, Restarts?: number, Iteration?: number, };

export type TaskAction = "start" | "stop" | "replace" | "move" | "wait";

/**
 * Where a task is in its life.
 */
export type TaskPhase = "waiting" | "running" | "stopping" | "lost" | "ended" | "failed";

/**
 * What would happen in one slot.
 */
export type TaskStep = { Step: number,
/**
 * Nanoseconds since the change.
 */
After: number, Service: string,
/**
 * A global service has a node in its place.
 */
Slot?: number, PlaceNode?: string, PlaceHostname?: string, Action: TaskAction,
/**
 * Of a replacement.
 */
Order?: Order,
/**
 * Why the task would wait.
 */
Reason?: string,
/**
 * It would wait for a service that it depends on.
 */
AwaitsDependency?: boolean, From?: string, FromHostname?: string, To?: string, ToHostname?: string, };

/**
 * How much attention an object needs, the most first.
 */
export type Tone = "bad" | "warn" | "info" | "ok" | "neutral";

export type TrafficHistory = { Requests: Array<number | null>,
/**
 * Those with a server error, and those whose client gave up waiting.
 */
Errors: Array<number | null>,
/**
 * Percentiles of the seconds until the response began.
 */
Median: Array<number | null>, P95: Array<number | null>, };

/**
 * Requests and failed ones per second, and the mean seconds until a response.
 */
export type TrafficRates = { Requests: number, Errors: number, Latency: number | null, };

/**
 * How far a node is with a backup, a verification or a restore.
 */
export type Transfer = { Phase: string, DoneBytes: number, TotalBytes: number, };

/**
 * The response to `GET /trash`.
 */
export type Trash = {
/**
 * Oldest first.
 */
Entries: Array<TrashEntry>,
/**
 * Docker sends `null` for none.
 */
Warnings?: Array<string>, WarningCodes?: Array<string>, };

export type TrashEntry = { ID: string, Volume: string, Node: string, Reason: TrashReason,
/**
 * Both in RFC 3339.
 */
Time: string,
/**
 * `None` for data that was given up.
 */
Expires: string | null, Size: number, };

export type TrashReason = "removed" | "replaced" | "checkpoint" | "fill" | "given-up";

/**
 * An entry of `GET /backups/missing`.
 */
export type Unprotected = { Stack: string, Service: string,
/**
 * A volume's name, or a path on a host.
 */
Name: string, IsHostDirectory: boolean, };

/**
 * Also a part of the Engine API's `Service`, as is [`ScheduleStatus`]. Both have their times in RFC 3339.
 */
export type UpdateStatus = { State: string, StartedAt: string, CompletedAt?: string, Message: string,
/**
 * Present while the update waits to be promoted, or will.
 */
Canary?: CanaryStatus, };

/**
 * CPU is in cores, memory in bytes, and the rest in bytes per second.
 */
export type Usage = { CPU: number, Memory: number, NetworkRx: number, NetworkTx: number, DiskRead: number, DiskWrite: number, };

export type Volume = { ID: string,
/**
 * It may have been removed.
 */
Stack?: string, Status: Status,
/**
 * Absent for a stack's token.
 */
Protection?: Protection, Name: string,
/**
 * The node that holds it. Empty if it has no record.
 */
NodeID?: string, Node?: string,
/**
 * The IDs of the tasks that it keeps on that node.
 */
Tasks: Array<string>, Move: VolumeMove | null,
/**
 * Why its last move has failed.
 */
Error: string, StandbyNode: string | null,
/**
 * In a list: its node is drained, and the cluster is about to move it to its standby's node.
 */
AwaitsSwitchOver?: boolean,
/**
 * The record has outlived its data.
 */
Removed: boolean, Generation: number | null,
/**
 * With `copies=1`, the current one first.
 */
Copies?: Array<NodeCopy>, };

export type VolumeHistory = { Name: string,
/**
 * In bytes.
 */
Size: Array<number | null>, };

/**
 * A move, a restore or a promotion that is under way.
 */
export type VolumeMove = { NodeID: string, Node: string, Phase: MovePhase,
/**
 * The snapshot that is being restored.
 */
Snapshot: string | null, IsPromotion: boolean,
/**
 * The target has the volume's standby, and gets only what that lacks.
 */
IsSwitchOver: boolean,
/**
 * Of a restore, if one volume was asked for.
 */
Progress?: Transfer,
/**
 * What the target has received, or -1 if it is unreachable, if one volume was asked for.
 */
CopiedBytes?: number, };
