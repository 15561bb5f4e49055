/**
 * The JSON contents of the znodes (the nodes of ZooKeeper's tree) in which the ZooKeeper backend stores the registry.
 * There is one znode for each key, one for the commits of each recent transaction, and one named `head`.
 */
import { ClusterError, readField } from '../../../../base/errors.ts';
import type { Revision } from '../../machine/commit-plan.ts';
import type { RegistryChange, RegistryEntry } from '../../api/registry-backend.ts';

const format = 1;

/** Contents of the `head` znode: the number of transactions so far, and the revision after the last one. */
export interface Head {
  readonly transactions: number;
  readonly revision: number;
}

export function writeHead({ transactions, revision }: Head): string {
  return JSON.stringify({ format, transactions, revision });
}

/** Parses the `head` znode. Throws `incompatible` for another format version. */
export function readHead(text: string): Head {
  const head = parse(text);
  if (readField(head, 'format') !== format) {
    throw new ClusterError('incompatible', 'the registry in ZooKeeper has another format; update scalebus');
  }
  return { transactions: numberOf(head, 'transactions'), revision: numberOf(head, 'revision') };
}

/** Parses the znode of a key. Throws `damaged` if it is malformed. */
export function readEntry(text: string): RegistryEntry {
  return toEntry(parse(text));
}

/** Parses the commits of one transaction. Throws `damaged` if they are malformed. */
export function readHistory(text: string): readonly Revision[] {
  return toList(parse(text)).map((commit) => ({
    revision: numberOf(commit, 'revision'),
    changes: toList(readField(commit, 'changes')).map(toChange),
  }));
}

/** Extracts the fields of an entry from a value. Throws `damaged` if one is missing. */
export function toEntry(value: unknown): RegistryEntry {
  const entry = {
    path: stringOf(value, 'path'),
    value: stringOf(value, 'value'),
    revision: numberOf(value, 'revision'),
    created: numberOf(value, 'created'),
  };
  return readField(value, 'session') === undefined ? entry : { ...entry, session: stringOf(value, 'session') };
}

/** Percent-encodes the characters that ZooKeeper rejects in names, such as emoji. */
export function escapePath(path: string): string {
  return path.replaceAll(/[%\u{d800}-\u{10ffff}]/gu, encodeURIComponent);
}

function toChange(value: unknown): RegistryChange {
  return stringOf(value, 'type') === 'put'
    ? { type: 'put', ...toEntry(value) }
    : { type: 'delete', path: stringOf(value, 'path') };
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    return throwCorrupt('JSON', cause);
  }
}

function toList(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : throwCorrupt('list');
}

function stringOf(value: unknown, name: string): string {
  const field = readField(value, name);
  return typeof field === 'string' ? field : throwCorrupt(name);
}

function numberOf(value: unknown, name: string): number {
  const field = readField(value, name);
  return typeof field === 'number' ? field : throwCorrupt(name);
}

function throwCorrupt(what: string, cause?: unknown): never {
  throw new ClusterError('damaged', `a znode of the registry has no ${what}; other programs must not write there`, {
    cause,
  });
}
