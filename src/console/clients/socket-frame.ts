import { ClusterError, readField } from '../../core/errors.js';
import { checkInteger, findTextsFault, secretOptionError } from '../../core/option-checks.js';
import { findJsonHeapBytes, isJsonTooDense, tooDenseText } from '../../core/json-size.js';
import { parseJsonInSlices } from '../../core/sliced-json.js';
import { textToBytes } from '../../core/text.js';
import type { Sliced } from '../../core/time/slices.js';

const why = 'send a JSON object with a text "type" and a whole number "id"';

/** A message of a WebSocket client: a JSON object with `type` and `id`. Its methods throw `invalid-options` for a wrong field. */
export class SocketFrame {
  readonly type: string;
  readonly id: number;
  readonly #fields: unknown;
  readonly #text: string;

  /** Throws `protocol` or `too-large`: without an id there is nobody to answer. */
  static *read(text: string): Sliced<SocketFrame> {
    if (isJsonTooDense(text)) throw new ClusterError('too-large', `a message is refused: ${tooDenseText}`);
    let fields: unknown;
    try {
      fields = yield* parseJsonInSlices(text);
    } catch (cause) {
      throw new ClusterError('protocol', why, { cause });
    }
    return new SocketFrame(text, fields);
  }

  private constructor(text: string, fields: unknown) {
    this.#text = text;
    this.#fields = fields;
    const [type, id] = [this.value('type'), this.value('id')];
    if (typeof type !== 'string' || !Number.isSafeInteger(id)) throw new ClusterError('protocol', why);
    this.type = type;
    this.id = Number(id);
  }

  /** Its size on the wire. It takes time to find. */
  countBytes(): number {
    return textToBytes(this.#text).length;
  }

  /** See `findJsonHeapBytes`. */
  findHeapBytes(): number {
    return findJsonHeapBytes(this.#text);
  }

  value(name: string): unknown {
    return readField(this.#fields, name);
  }

  text(name: string): string {
    const value = this.value(name);
    if (typeof value !== 'string') throw secretOptionError(name, 'give a text', value);
    return value;
  }

  findText(name: string): string | undefined {
    return (this.value(name) ?? null) === null ? undefined : this.text(name);
  }

  findCount(name: string): number | undefined {
    const value = this.value(name) ?? null;
    if (value === null) return undefined;
    checkInteger(name, value, 1, 2 ** 31 - 1);
    return Number(value);
  }

  /** One text, or a list of them. */
  texts(name: string): readonly string[] {
    const values = [this.value(name)].flat();
    if (values.every((value) => typeof value === 'string')) return values;
    throw secretOptionError(name, 'give a text or a list of texts', this.value(name));
  }

  headers(): Readonly<Record<string, string>> {
    const headers = this.value('headers') ?? {};
    const fault = findTextsFault('headers', headers);
    if (fault !== undefined) throw fault;
    return { ...headers };
  }
}
