import { findDataError } from '../../base/data.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { checkInteger, secretOptionError } from '../../base/option-checks.ts';
import { findJsonHeapBytes, isJsonTooDense, tooDenseText } from '../../base/json-size.ts';
import { losesDigits, parseExactJson } from '../../base/parse-json.ts';
import { textToBytes } from '../../base/text.ts';
import { map, text as anyText } from '../../config/kinds.ts';
import { readArgument } from '../../config/method-options.ts';

/** The fields of a message that can hold arbitrary values. */
type DataName = 'value' | 'input';

const formatMessage = 'send a JSON object with a string "type" and an integer "id"';

const eventOptions = ['ttl', 'ttlMs', 'exceptGroups', 'group', 'idempotencyKey'];
const callOptions = ['select', 'key', 'instanceId', 'tags', 'credit'];
/** Options that code on a node can use but WebSocket clients cannot, by message type. */
const unsupportedByType: ReadonlyMap<string, readonly string[]> = new Map([
  [
    'subscribe',
    ['group', 'local', 'broker', 'priority', 'concurrency', 'concurrencyMax', 'queueMax', 'overflow', 'only'],
  ],
  ['publish', [...eventOptions, 'level']],
  ['request', [...eventOptions, 'answersMax', 'stall', 'stallMs']],
  ['call', callOptions],
  ['keyed-call', callOptions],
  ['stream', callOptions],
]);

/**
 * A message from a WebSocket client: a JSON object with `type` and `id`. The accessors throw `invalid-options` for an
 * invalid field.
 */
export class SocketFrame {
  readonly type: string;
  readonly id: number;
  readonly #fields: unknown;
  readonly #text: string;

  /** Throws `protocol` or `too-large`, which ends the connection, because an error response would need the id. */
  constructor(text: string) {
    // Dense JSON has so many objects and arrays that parsing it would need too much memory.
    if (isJsonTooDense(text)) throw new ClusterError('too-large', `a message is refused: ${tooDenseText}`);
    try {
      this.#fields = parseExactJson(text, undefined, losesDigits);
    } catch (cause) {
      throw new ClusterError('protocol', formatMessage, { cause });
    }
    this.#text = text;
    const [type, id] = [this.value('type'), this.value('id')];
    if (typeof type !== 'string' || !Number.isSafeInteger(id)) throw new ClusterError('protocol', formatMessage);
    this.type = type;
    this.id = Number(id);
  }

  /**
   * Throws `invalid-options` for an option that would have no effect. Clients may add other fields for their own use.
   */
  rejectUnsupportedOptions(): void {
    for (const name of unsupportedByType.get(this.type) ?? []) {
      if ((this.value(name) ?? null) === null) continue;
      const text = `${this.type} does not support the option ${name} over WebSocket`;
      throw new ClusterError('invalid-options', text, { ran: false });
    }
  }

  /** Returns the size of the message on the wire. This is slow, because it encodes the message again. */
  countBytes(): number {
    return textToBytes(this.#text).length;
  }

  /** Estimates the heap bytes of the message's JSON and its parsed value. */
  findHeapBytes(): number {
    return findJsonHeapBytes(this.#text);
  }

  value(name: string): unknown {
    return readField(this.#fields, name);
  }

  /**
   * Returns a field that holds arbitrary data. Throws `invalid-value` if it could not be sent to another node, so that
   * local handlers do not get it either.
   */
  payload(name: DataName): unknown {
    const value = this.value(name);
    const error = findDataError(value);
    if (error !== undefined) throw new ClusterError('invalid-value', error.why, { ran: false });
    return value;
  }

  string(name: string): string {
    const value = this.value(name);
    // Unlike `optionError`, `secretOptionError` does not show the value, which may be a password.
    if (typeof value !== 'string') throw secretOptionError(name, 'give a string', value);
    return value;
  }

  findString(name: string): string | undefined {
    return (this.value(name) ?? null) === null ? undefined : this.string(name);
  }

  findCount(name: string): number | undefined {
    const value = this.value(name) ?? null;
    if (value === null) return undefined;
    checkInteger(name, value, 1, 2 ** 31 - 1);
    return Number(value);
  }

  /** Reads a field that is a string or an array of strings. */
  strings(name: string): readonly string[] {
    const values = [this.value(name)].flat();
    if (values.every((value) => typeof value === 'string')) return values;
    throw secretOptionError(name, 'give a string or an array of strings', this.value(name));
  }

  headers(): Readonly<Record<string, string>> {
    return readArgument('headers', headersField, this.value('headers') ?? {});
  }
}

const headersField = map(anyText({ min: 0 }), { expected: 'an object of strings' });
