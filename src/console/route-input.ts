import { findDataFault } from '../core/data.js';
import { ClusterError } from '../core/errors.js';
import { bytesToText } from '../core/text.js';
import type { InvokeOptions } from '../cluster/rpc/api.js';
import type { ConsoleRequest } from './http-message.js';

/** A parameter of a route. The audit log shows `name` and `names`, and never `text` or `value`. */
export interface Field {
  readonly kind: 'name' | 'names' | 'text' | 'count' | 'flag' | 'value';
  readonly description: string;
  readonly isRequired: boolean;
}

/** Parameters by name. */
export type Fields = Readonly<Record<string, Field>>;

/** A parameter that must be given. */
export function required(kind: Field['kind'], description: string): Field {
  return { kind, description, isRequired: true };
}

/** A parameter that may be left out. */
export function optional(kind: Field['kind'], description: string): Field {
  return { kind, description, isRequired: false };
}

const rowsMax = 500;

/** The parameter `limit` of every list. */
export const limitField: Field = optional('count', `most rows, up to ${rowsMax}; 100 unless given`);

const isText = (value: unknown): value is string => typeof value === 'string';
const checks: Readonly<Record<Field['kind'], readonly [string, (value: unknown) => boolean]>> = {
  name: ['a text', isText],
  text: ['a text', isText],
  names: ['a list of at most 100 texts', (value) => Array.isArray(value) && value.length <= 100 && value.every(isText)],
  count: ['a whole number', (value) => Number.isSafeInteger(value) && Number(value) >= 0],
  flag: ['true or false', (value) => typeof value === 'boolean'],
  value: ['a value', () => true],
};

/** The parameters of one request. The constructor throws `invalid-options` or `invalid-value`. */
export class RouteInput {
  /** Only those that were given. */
  readonly all: Record<string, unknown>;
  /** What the audit log shows: the values of the fields that are names. A route may add to it. */
  readonly subjects: string[] = [];

  constructor(
    { query = {}, body }: { readonly query?: Fields; readonly body?: Fields },
    request: ConsoleRequest,
    path: Readonly<Record<string, string>> = {},
  ) {
    this.all = { ...path };
    for (const [name, field] of Object.entries(query)) {
      this.#take(name, field, readQuery(request, name, field), `add ?${name}=…`);
    }
    if (body === undefined) return;
    const given = readFields(request, Object.keys(body));
    for (const [name, field] of Object.entries(body)) this.#take(name, field, given[name], 'add it to the body');
  }

  /** The parameter `limit`, within its bounds. */
  get limit(): number {
    return Math.max(1, Math.min(this.count('limit') ?? 100, rowsMax));
  }

  /** Empty if it was not given. */
  text(name: string): string {
    const value = this.all[name];
    return isText(value) ? value : '';
  }

  names(name: string): readonly string[] {
    return [this.all[name]].flat().filter(isText);
  }

  count(name: string): number | undefined {
    const value = this.all[name];
    return typeof value === 'number' ? value : undefined;
  }

  #take(name: string, { kind, isRequired }: Field, value: unknown, advice: string): void {
    if (value === undefined) {
      if (isRequired) throw new ClusterError('invalid-options', `${name} is missing: ${advice}`);
      return;
    }
    const [expected, isValid] = checks[kind];
    if (!isValid(value)) throw new ClusterError('invalid-options', `${name} must be ${expected}`);
    this.all[name] = value;
    if (kind === 'name' || kind === 'names') this.subjects.push(...this.names(name));
  }
}

function readQuery({ query }: ConsoleRequest, name: string, { kind }: Field): unknown {
  const text = query.get(name);
  if (text === null || text === '') return undefined;
  if (kind === 'names') return query.getAll(name);
  if (kind === 'flag' && /^(true|false)$/.test(text)) return text === 'true';
  return kind === 'count' && /^\d+$/.test(text) ? Number(text) : text;
}

/** The options of a call that a request makes. The call ends when the client goes away. Without `node`, any node is called. */
export function callOptions(request: ConsoleRequest, node = ''): InvokeOptions {
  const timeoutMs = request.query.get('timeoutMs');
  if (timeoutMs !== null && !/^[1-9]\d{0,8}$/.test(timeoutMs)) {
    throw new ClusterError('invalid-options', 'timeoutMs must be a whole number from 1');
  }
  return {
    cancel: request.gone,
    ...(node === '' ? {} : { node }),
    ...(timeoutMs === null ? {} : { timeoutMs: Number(timeoutMs) }),
  };
}

/** The body as a value; nothing at all is `undefined`. */
export function readJson({ body }: ConsoleRequest): unknown {
  const value = parseJson(body);
  const fault = findDataFault(value);
  if (fault === undefined) return value;
  throw new ClusterError('invalid-value', 'the body is nested too deeply, or has a field that cannot be sent', {
    details: fault,
  });
}

function parseJson(body: Uint8Array): unknown {
  if (body.length === 0) return undefined;
  try {
    return JSON.parse(bytesToText(body));
  } catch (error) {
    throw new ClusterError('invalid-value', 'the body is not valid JSON', { cause: error });
  }
}

/** The body as an object that has only these fields. */
function readFields(request: ConsoleRequest, names: readonly string[]): Readonly<Record<string, unknown>> {
  const value = readJson(request) ?? {};
  if (typeof value !== 'object' || Array.isArray(value)) {
    throw new ClusterError('invalid-value', `the body must be an object with ${names.join(', ')}`);
  }
  const unknown = Object.keys(value).find((name) => !names.includes(name));
  if (unknown === undefined) return { ...value };
  throw new ClusterError('invalid-value', `the body has the field ${unknown}; possible are ${names.join(', ')}`);
}
