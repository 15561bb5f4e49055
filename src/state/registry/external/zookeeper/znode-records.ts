import { ClusterError, readField } from '../../../../base/errors.js';
import type { Revision } from '../../machine/commit-plan.js';
import type { RegistryChange, RegistryEntry } from '../../api/registry-backend.js';

const format = 1;

/** The znode `head`: how many transactions there were, and the revision after the last one. */
export interface Head {
  readonly transactions: number;
  readonly revision: number;
}

/** Writes the znode `head`. */
export function writeHead({ transactions, revision }: Head): string {
  return JSON.stringify({ format, transactions, revision });
}

/** Throws `incompatible` for another format. */
export function readHead(text: string): Head {
  const head = parse(text);
  if (readField(head, 'format') !== format) {
    throw new ClusterError('incompatible', 'the registry in ZooKeeper has another format; update scalebus');
  }
  return { transactions: numberOf(head, 'transactions'), revision: numberOf(head, 'revision') };
}

/** Reads the znode of a key. Throws `damaged`. */
export function readEntry(text: string): RegistryEntry {
  return toEntry(parse(text));
}

/** Reads the record of one transaction. Throws `damaged`. */
export function readHistory(text: string): readonly Revision[] {
  return toList(parse(text)).map((commit) => ({
    revision: numberOf(commit, 'revision'),
    changes: toList(readField(commit, 'changes')).map(toChange),
  }));
}

/** Takes the fields of an entry from a value. Throws `damaged`. */
export function toEntry(value: unknown): RegistryEntry {
  const entry = {
    path: textOf(value, 'path'),
    value: textOf(value, 'value'),
    revision: numberOf(value, 'revision'),
    created: numberOf(value, 'created'),
  };
  return readField(value, 'session') === undefined ? entry : { ...entry, session: textOf(value, 'session') };
}

/** ZooKeeper refuses some characters in names, such as emoji. */
export function escapePath(path: string): string {
  return path.replaceAll(/[%\u{d800}-\u{10ffff}]/gu, encodeURIComponent);
}

function toChange(value: unknown): RegistryChange {
  return textOf(value, 'type') === 'put'
    ? { type: 'put', ...toEntry(value) }
    : { type: 'delete', path: textOf(value, 'path') };
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    return refuse('JSON', cause);
  }
}

function toList(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : refuse('list');
}

function textOf(value: unknown, name: string): string {
  const field = readField(value, name);
  return typeof field === 'string' ? field : refuse(name);
}

function numberOf(value: unknown, name: string): number {
  const field = readField(value, name);
  return typeof field === 'number' ? field : refuse(name);
}

function refuse(what: string, cause?: unknown): never {
  throw new ClusterError('damaged', `a znode of the registry has no ${what}; other programs must not write there`, {
    cause,
  });
}
