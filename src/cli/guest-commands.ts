import { appendFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { ClusterError, errorText } from '../core/errors.js';
import type { BusEvent } from '../cluster/bus/api.js';
import type { GuestNode } from '../node/guests/guest-node.js';
import type { ServiceInstance } from '../cluster/rpc/api.js';
import { explanationToLines } from './explain-lines.js';
import { membersToLines } from './members-table.js';
import { toJson } from '../core/plain-json.js';
import { eventToLine, receiptToLine, type Terminal } from './terminal.js';

/** Flags of every command that connects to a node. */
export interface GuestFlags {
  readonly node?: string;
  readonly key?: string;
  readonly json?: boolean;
  readonly timeout?: string;
}

/** What these commands work with. */
export interface GuestWork {
  readonly guest: GuestNode;
  readonly terminal: Terminal;
  readonly json: boolean;
  readonly timeoutMs: number;
}

/** `scalebus members`. Facts about the hosts are shown with `all`. */
export async function showMembers({ guest, terminal, json }: GuestWork, all: boolean): Promise<void> {
  const members = await guest.members();
  if (json) for (const member of members) terminal.line(toJson(member));
  else for (const line of membersToLines(members, all)) terminal.line(line);
}

/** `scalebus sub`. Ends after `countMax` events or when the command is interrupted. */
export async function showEvents(
  work: GuestWork,
  patterns: readonly string[],
  options: { readonly countMax: number; readonly group?: string; readonly record?: string | undefined },
): Promise<void> {
  const { guest, terminal } = work;
  const { signal } = terminal;
  const events = guest.subscribe(patterns, options.group === undefined ? { signal } : { signal, group: options.group });
  terminal.note(`subscribing at ${guest.host.name} to ${patterns.join(', ')}; Ctrl-C ends it`);
  await printEvents(
    work,
    options.record === undefined ? events : record(events, options.record, terminal),
    options.countMax,
  );
}

async function* record(events: AsyncIterable<BusEvent>, path: string, { clock }: Terminal): AsyncGenerator<BusEvent> {
  const file = await open(path, 'a').catch((cause: unknown) => {
    throw new ClusterError('invalid-options', `--record cannot write its file: ${errorText(cause)}`, { cause });
  });
  try {
    for await (const event of events) {
      const { topic, value, headers } = event;
      // A write that waits for another thread would be too slow for a busy topic.
      appendFileSync(file.fd, `${toJson({ atMs: Math.floor(clock.wallMs()), topic, value, headers })}\n`);
      yield event;
    }
  } finally {
    await file.close();
  }
}

/** `scalebus pub`. */
export async function publishOne(
  work: GuestWork,
  topic: string,
  value: unknown,
  headers: Readonly<Record<string, string>>,
): Promise<void> {
  const receipt = await work.guest.publish(topic, value, { headers });
  work.terminal.line(work.json ? toJson(receipt) : receiptToLine(receipt));
}

/** `scalebus request`: the first answer, or with `all` every answer. */
export async function requestOne(work: GuestWork, topic: string, value: unknown, all: boolean): Promise<void> {
  const options = { timeoutMs: work.timeoutMs };
  if (all) return printEvents(work, work.guest.requestMany(topic, value, options), Number.POSITIVE_INFINITY);
  const answer = await work.guest.request(topic, value, options);
  work.terminal.line(work.json ? toJson(answer) : eventToLine(answer));
  return undefined;
}

/** `scalebus call SERVICE METHOD`. */
export async function callOne(
  work: GuestWork,
  target: { readonly service: string; readonly method: string; readonly at?: string; readonly stream: boolean },
  input: unknown,
): Promise<void> {
  const options = { timeoutMs: work.timeoutMs, ...(target.at === undefined ? {} : { node: target.at }) };
  if (!target.stream) {
    work.terminal.line(toJson(await work.guest.invoke(target.service, target.method, input, options)));
    return;
  }
  for await (const item of work.guest.invokeStream(target.service, target.method, input, options)) {
    work.terminal.line(toJson(item));
    if (work.terminal.signal.aborted) return;
  }
}

/** `scalebus services`: the services of programs, and with `all` also the one that every node has for its guests. */
export async function showServices({ guest, terminal, json }: GuestWork, all: boolean): Promise<void> {
  const instances = await guest.instances();
  const own = instances.filter((instance) => !isBuiltIn(instance));
  const builtIn = instances.filter(isBuiltIn);
  // Programs that read JSON have always got all of them.
  for (const instance of json || all ? [...own, ...builtIn] : own) {
    terminal.line(json ? toJson(instance) : instanceToLine(instance));
  }
  if (!json && !all && own.length === 0) terminal.note('no program serves anything yet; --all shows built-in services');
}

/** Every node has such a service, for its guests. */
function isBuiltIn({ service }: ServiceInstance): boolean {
  return service.name.startsWith('scalebus.');
}

function instanceToLine({ service, node, id }: ServiceInstance): string {
  return `${service.name}@${service.version} at ${node} (${id}): ${Object.keys(service.methods).join(' ')}`;
}

/** `scalebus explain TOPIC`. */
export async function explainTopic(work: GuestWork, topic: string): Promise<void> {
  const explained = await work.guest.explain(topic);
  if (work.json) work.terminal.line(toJson(explained));
  else for (const line of explanationToLines(explained)) work.terminal.line(line);
}

/** `scalebus tap PATTERN`. */
export async function tapEvents(work: GuestWork, pattern: string, sample: number, countMax: number): Promise<void> {
  const { guest, terminal } = work;
  const events = guest.tap(pattern, { sample, signal: terminal.signal });
  const share = sample === 1 ? '' : `${sample * 100} % of `;
  terminal.note(`showing ${share}the events of ${pattern} at ${guest.host.name}; Ctrl-C ends it`);
  await printEvents(work, events, countMax);
}

/**
 * Reads a value given on the command line: JSON if it is valid JSON, otherwise the text itself, as in `scalebus pub /greeting hello`. A text that
 * looks like JSON is probably a mistake, so `note` gets a warning.
 */
export function textToValue(text: string | undefined, note: (warning: string) => void): unknown {
  if (text === undefined) return undefined;
  try {
    return JSON.parse(text) as unknown;
  } catch (fault) {
    if (/^\s*[[{"]/.test(text)) note(`the value is sent as a text, because it is not valid JSON: ${String(fault)}`);
    return text;
  }
}

async function printEvents(
  work: GuestWork,
  events: AsyncIterable<Parameters<typeof eventToLine>[0]>,
  countMax: number,
): Promise<void> {
  let count = 0;
  for await (const event of events) {
    work.terminal.line(work.json ? toJson(event) : eventToLine(event));
    count += 1;
    if (count >= countMax) return;
  }
}
