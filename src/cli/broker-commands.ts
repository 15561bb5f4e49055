import type { Command } from 'commander';
import { ClusterError } from '../core/errors.js';
import { toJson } from '../core/plain-json.js';
import { bytesToText } from '../core/text.js';
import { brokerContract, type ShownClient } from '../features/broker/broker-service.js';
import { timeToText } from '../core/date-text.js';
import type { StreamCommandParts } from './add-stream-commands.js';
import { addDenyCommands } from './deny-commands.js';
import type { GuestFlags, GuestWork } from './guest-commands.js';
import { createGuestClient } from './guest-client.js';

const { ask, follow } = createGuestClient(brokerContract);

/** Adds `scalebus client …` and `scalebus retained …`. */
export function addBrokerCommands(
  program: Command,
  { command, run }: Pick<StreamCommandParts, 'command' | 'run'>,
): void {
  const clients = program.command('client').description('manage the MQTT clients of the cluster');
  command(clients, 'ls', 'list all sessions, also those whose client is away').action((flags: GuestFlags) =>
    run(flags, listClients),
  );
  command(clients, 'info <id>', 'show a session and its subscriptions').action((id: string, flags: GuestFlags) =>
    run(flags, (work) => showClient(work, id)),
  );
  command(clients, 'kick <id>', 'disconnect a client; its will is published')
    .option('--end-session', 'also delete its subscriptions and its queue')
    .action((id: string, flags: GuestFlags & { readonly endSession?: boolean }) =>
      run(flags, (work) => kickClient(work, id, flags.endSession === true)),
    );
  addDenyCommands(clients, { command, run });
  const retained = program.command('retained').description('manage the retained MQTT messages of the cluster');
  command(retained, 'ls [filter]', 'list the messages of an MQTT topic filter, by default #').action(
    (filter: string | undefined, flags: GuestFlags) => run(flags, (work) => listRetained(work, filter ?? '#')),
  );
  command(retained, 'rm <filter>', 'delete the messages of an MQTT topic filter').action(
    (filter: string, flags: GuestFlags) => run(flags, (work) => removeRetained(work, filter)),
  );
}

async function listClients(work: GuestWork): Promise<void> {
  let count = 0;
  for await (const client of read(work, follow(work, 'clients', ''))) {
    work.terminal.line(work.json ? toJson(client) : clientToLine(client));
    count += 1;
  }
  if (count === 0 && !work.json) work.terminal.note('no MQTT client has a session');
}

async function showClient(work: GuestWork, id: string): Promise<void> {
  for await (const client of read(work, follow(work, 'clients', id))) {
    if (client.clientId !== id) break;
    const { remote, version, connectedAt, user, subscriptions } = client;
    const lines = [
      clientToLine(client),
      `  connected at ${timeToText(connectedAt)} from ${remote} with MQTT ${version}${user === undefined ? '' : ` as ${printable(user)}`}`,
      ...subscriptions.map((filter) => `  subscribed to ${printable(filter)}`),
    ];
    for (const line of work.json ? [toJson(client)] : lines) work.terminal.line(line);
    return;
  }
  throw noSessionError(id);
}

async function kickClient(work: GuestWork, id: string, endsSession: boolean): Promise<void> {
  const isKnown = await ask(work, endsSession ? 'endSession' : 'kick', id).catch(explain);
  if (!isKnown) throw noSessionError(id);
  work.terminal.note(`client ${id} is disconnected${endsSession ? ', and its session is deleted' : ''}`);
}

async function listRetained(work: GuestWork, filter: string): Promise<void> {
  for await (const message of read(work, follow(work, 'retained', filter))) {
    const { topic, qos, payload } = message;
    const start = `${printable(bytesToText(payload.subarray(0, shownBytesMax)))}${payload.length > shownBytesMax ? '…' : ''}`;
    work.terminal.line(work.json ? toJson(message) : `${printable(topic)}  QoS ${qos}  ${payload.length} B  ${start}`);
  }
}

async function removeRetained(work: GuestWork, filter: string): Promise<void> {
  let removed = 0;
  for await (const count of read(work, follow(work, 'removeRetained', filter))) removed += count;
  work.terminal.line(work.json ? toJson({ removed }) : `retained messages deleted: ${removed}`);
}

async function* read<Item>({ terminal }: GuestWork, items: AsyncIterable<Item>): AsyncGenerator<Item, void> {
  try {
    for await (const item of items) {
      if (terminal.signal.aborted) return;
      yield item;
    }
  } catch (error) {
    explain(error);
  }
}

function explain(error: unknown): never {
  if (!(error instanceof ClusterError) || error.code !== 'no-responders') throw error;
  throw new ClusterError('no-responders', 'no node runs an MQTT broker; see scalebus node --help', { cause: error });
}

function clientToLine({ clientId, connected, node, persistent, subscriptions, queued, inFlight }: ShownClient): string {
  const counts = `subscriptions ${subscriptions.length}  queued ${queued}  in flight ${inFlight}`;
  return `${printable(clientId)}  ${connected ? `on ${node}` : 'away'}  ${persistent ? 'persistent' : 'clean'}  ${counts}`;
}

/** Texts of clients must not control the terminal. */
function printable(text: string): string {
  return text.replaceAll(/\p{Cc}/gu, (character) => `\\x${character.charCodeAt(0).toString(16).padStart(2, '0')}`);
}

function noSessionError(id: string): ClusterError {
  return new ClusterError('not-found', `client ${id} has no session; see scalebus client ls`);
}

const shownBytesMax = 80;
