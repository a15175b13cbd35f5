import type { EngineEvent } from "../api/types";
import { imageName, shortId } from "./format";
import type { Tone } from "./tone";

/** A task's container is named SERVICE.SLOT.TASK_ID; the ID is left out. */
export function eventObject({ Actor: { ID, Attributes = {} } }: EngineEvent): string {
  const task = Attributes["com.docker.swarm.task.id"];
  const name = Attributes.name ?? (/^[0-9a-f]{64}$/.test(ID) ? shortId(ID) : ID);
  return task && name.endsWith(`.${task}`) ? name.slice(0, -task.length - 1) : name;
}

/** What changed, or how a container ended. Labels are left out. */
export function eventDetail({ Action, Actor: { Attributes = {} } }: EngineEvent): string {
  const changes = Object.entries(Attributes).flatMap(([key, value]) => {
    if (!key.endsWith(".new")) return [];
    const name = key.slice(0, -".new".length);
    const old = Attributes[`${name}.old`];
    return [`${name}: ${old ? `${imageName(old)} → ` : ""}${imageName(value)}`];
  });
  const { exitCode, signal, container, image } = Attributes;
  const facts = [
    exitCode && `exit code ${exitCode}`,
    signal && `signal ${signal}`,
    container && `container ${shortId(container)}`,
  ];
  // Docker appends details to some actions: "health_status: healthy", "exec_start: sh".
  const suffix = /: (.*)/s.exec(Action)?.[1];
  return [suffix, ...changes, ...facts].filter(Boolean).join(", ") || imageName(image ?? "");
}

export const eventAction = ({ Action }: EngineEvent) => Action.replace(/: .*/s, "");

export function eventTone({ Action, Actor: { Attributes = {} } }: EngineEvent): Tone {
  const crashed = Action === "die" && Attributes.exitCode !== "0";
  if (crashed || Action === "oom" || Action === "health_status: unhealthy" || Attributes["state.new"] === "down")
    return "bad";
  if (Action === "start" || Attributes["state.new"] === "ready") return "ok";
  return Action === "create" || Action === "update" ? "info" : "neutral";
}

export const isHealthCheck = ({ Actor: { Attributes = {} } }: EngineEvent) => "swarm.healthcheck" in Attributes;
