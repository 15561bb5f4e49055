import { readField } from '../../core/errors.js';
import { parsePattern } from '../../core/topic.js';
import { nameToPath } from '../registry/api/registry-checks.js';
import type { Taker, TakerRole } from './api.js';

/** Every change below this key also writes the key itself, so one read shows whether anything has changed. Its value is the salt of ids. */
export const takersRoot = '/takers';

/** A key of the registry. A stream has one. A bridge or rule has one for each node that runs it. */
export interface TakerEntry extends Taker {
  readonly node?: string;
  /** That node runs without the switch `copies`. */
  readonly isPlain?: true | undefined;
}

/** Names a taker in logs and maps. It is the id of its subscription too. */
export function takerId({ kind, name }: Pick<Taker, 'kind' | 'name'>): string {
  return `${kind} ${name}`;
}

/** The key of an entry. */
export function entryToPath({ kind, name, node }: Omit<TakerEntry, 'patterns'>): string {
  const path = nameToPath(`${takersRoot}/${kind}`, name);
  return node === undefined ? path : nameToPath(path, node);
}

/** Equal entries have equal texts. */
export function entryToText({ kind, name, patterns, group, node, roles, isPlain }: TakerEntry): string {
  return JSON.stringify({ kind, name, patterns, group, node, roles, isPlain });
}

/** Throws for a value that this release did not write. */
export function textToEntry(text: string): TakerEntry {
  const entry: unknown = JSON.parse(text);
  if (!isEntry(entry)) throw new TypeError('it is no stream, bridge or rule with patterns');
  for (const pattern of entry.patterns) parsePattern(pattern);
  return entry;
}

function isEntry(value: unknown): value is TakerEntry {
  const kind = readField(value, 'kind');
  const patterns = readField(value, 'patterns');
  const roles = readField(value, 'roles') ?? [];
  const texts = kind === 'stream' ? ['name'] : ['name', 'group', 'node'];
  return (
    (kind === 'stream' || kind === 'bridge' || kind === 'rule') &&
    texts.every((name) => typeof readField(value, name) === 'string') &&
    Array.isArray(patterns) &&
    patterns.every((pattern) => typeof pattern === 'string') &&
    Array.isArray(roles) &&
    roles.every(isRole)
  );
}

function isRole(value: unknown): value is TakerRole {
  const types = { name: 'string', slots: 'number', strict: 'boolean' };
  return Object.entries(types).every(([field, type]) => typeof readField(value, field) === type);
}
