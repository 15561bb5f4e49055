import { onAbort } from '../core/abort-listener.js';
import { addressToText, findAddress } from '../core/address.js';
import { ClusterError } from '../core/errors.js';
import { toJson } from '../core/plain-json.js';
import type { RegistryGuest } from '../node/connect-registry.js';
import type { RegistryEntry } from '../state/registry/api/registry-backend.js';
import type { Registry, RegistryEvent, RegistryWriteOptions } from '../state/registry/api.js';
import type { Terminal } from './terminal.js';

/** The flags of all commands for the registry. */
export interface RegistryFlags {
  readonly registryConfig?: string;
  readonly stale?: boolean;
  readonly ifRevision?: string;
  readonly after?: string;
  readonly wait?: string;
  readonly session?: string;
}

/** What these commands work with. */
export interface RegistryWork {
  readonly registry: Registry;
  readonly voters: Pick<RegistryGuest, 'voters' | 'changeVoters'>;
  readonly terminal: Terminal;
  readonly json: boolean;
  readonly flags: RegistryFlags;
}

const shownCharacters = 100;

/** Reads a flag with a whole number from 0 on. */
export function toWhole(text: string | undefined, flag: string): number | undefined {
  if (text === undefined) return undefined;
  if (/^\d{1,15}$/.test(text)) return Number(text);
  throw new ClusterError('invalid-options', `--${flag} is ${JSON.stringify(text)}; expected a whole number`);
}

/** `scalebus registry ls`. */
export async function listKeys({ registry, terminal, json, flags }: RegistryWork, path: string): Promise<void> {
  const { entries } = await registry.list(withoutLastSlash(path), flags);
  for (const entry of entries) terminal.line(json ? toJson(entry) : entryToLine(entry));
  if (entries.length === 0) terminal.note(`no keys at ${path}`);
}

/** `scalebus registry get`. */
export async function getKey({ registry, terminal, json, flags }: RegistryWork, path: string): Promise<void> {
  const entry = await registry.get(path, flags);
  if (entry === undefined) throw new ClusterError('not-found', `there is no key ${path}`);
  terminal.line(json ? toJson(entry) : entry.value);
}

/** `scalebus registry put`. */
export async function putKey(
  { registry, terminal, json, flags }: RegistryWork,
  path: string,
  value: string,
): Promise<void> {
  const revision = await registry.put(path, value, toCondition(flags));
  terminal.line(json ? toJson({ path, revision }) : `revision ${revision}`);
}

/** `scalebus registry delete`. */
export async function deleteKey({ registry, flags }: RegistryWork, path: string): Promise<void> {
  await registry.delete(path, toCondition(flags));
}

/** `scalebus registry watch`. Ends when the command is interrupted. */
export function watchKeys({ registry, terminal, json, flags }: RegistryWork, path: string): Promise<void> {
  const afterRevision = toWhole(flags.after, 'after');
  registry.state$.subscribe((state) => {
    if (state !== 'connecting' && state !== 'connected') terminal.note(`the connection to the registry is ${state}`);
  });
  return new Promise((resolve, reject) => {
    onAbort(terminal.signal, () => resolve());
    registry.watch(withoutLastSlash(path), afterRevision === undefined ? {} : { afterRevision }).subscribe({
      next: (event) => {
        for (const line of json ? [toJson(event)] : eventToLines(event)) terminal.line(line);
      },
      error: reject,
    });
  });
}

/** `scalebus registry voters status`. Fails if no voter leads. */
export async function showVoters({ voters, terminal, json }: RegistryWork): Promise<void> {
  let hasLeader = false;
  for (const [address, status] of await voters.voters()) {
    if (status instanceof Error) {
      terminal.line(
        json ? toJson({ address, role: 'down', error: status.message }) : `${address}  down       ${status.message}`,
      );
      continue;
    }
    const { role, node, term, index } = status;
    hasLeader ||= role === 'leader';
    terminal.line(
      json
        ? toJson({ address, role, node, term, index })
        : `${address}  ${role.padEnd(9)}  ${node}, term ${term}, entry ${index}`,
    );
  }
  if (!hasLeader) {
    throw new ClusterError(
      'quorum-lost',
      'no voter leads: a majority must run, and the first start needs all voters with the same --registry',
    );
  }
}

/** `scalebus registry voters add` and `remove`. */
export async function changeVoters(work: RegistryWork, change: 'add' | 'remove', text: string): Promise<void> {
  const found = findAddress(text);
  if (found === undefined) {
    throw new ClusterError('invalid-options', `the voter is ${JSON.stringify(text)}; expected HOST:PORT`);
  }
  const address = addressToText(found);
  const before = [...(await work.voters.voters()).keys()];
  if (change === 'remove' && !before.includes(address)) {
    throw new ClusterError('not-found', `${address} is no voter; the voters are ${before.join(', ')}`);
  }
  await work.voters.changeVoters(change, address);
  await showVoters(work);
  const count = change === 'add' ? new Set([...before, address]).size : before.length - 1;
  if (count % 2 === 0) {
    work.terminal.note(`${count} voters survive no more failures than ${count - 1}: add or remove one more`);
  }
}

function toCondition(flags: RegistryFlags): RegistryWriteOptions {
  const ifRevision = toWhole(flags.ifRevision, 'if-revision');
  return ifRevision === undefined ? {} : { ifRevision };
}

function withoutLastSlash(path: string): string {
  return path.length > 1 && path.endsWith('/') ? path.slice(0, -1) : path;
}

/** Control characters in a value must not reach the terminal. */
function entryToLine({ path, value, revision, session }: RegistryEntry): string {
  const shown =
    value.slice(0, shownCharacters).replaceAll(/\p{Cc}/gu, ' ') + (value.length > shownCharacters ? '…' : '');
  return `${path} = ${shown}  (revision ${revision}${session === undefined ? '' : ', ephemeral'})`;
}

function eventToLines(event: RegistryEvent): readonly string[] {
  if (event.type === 'snapshot') {
    return [...event.entries.map(entryToLine), `end of snapshot (revision ${event.revision})`];
  }
  return event.changes.map((change) =>
    change.type === 'put' ? `put ${entryToLine(change)}` : `delete ${change.path}  (revision ${event.revision})`,
  );
}
