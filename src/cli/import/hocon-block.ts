import { ClusterError } from '../../base/errors.ts';
import type { HoconObject, HoconValue } from './hocon.ts';
import type { SkippedSetting } from './import-format.ts';

/**
 * Typed access to an object of a HOCON file. It tracks which fields were read, so that the import can report the others
 * as skipped. Each getter throws `invalid-options` for a value of another type.
 */
export class HoconBlock {
  readonly #file: string;
  readonly #path: string;
  readonly #fields: HoconObject;
  readonly #readNames = new Set<string>();
  readonly #childBlocks: HoconBlock[] = [];
  readonly #skipped: SkippedSetting[] = [];

  constructor(file: string, path: string, fields: HoconObject) {
    this.#file = file;
    this.#path = path;
    this.#fields = fields;
  }

  names(): readonly string[] {
    return [...this.#fields.keys()];
  }

  /** Reads a string. An empty string counts as missing. */
  text(name: string): string | undefined {
    const content = this.#getAndMarkRead(name)?.content;
    if (typeof content === 'object') throw this.createError(name, 'a string');
    return content === '' ? undefined : content;
  }

  number(name: string, min: number, max: number): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    if (/^\d+$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text);
    throw this.createError(name, `an integer from ${min} to ${max}`);
  }

  flag(name: string): boolean | undefined {
    const text = this.text(name);
    if (text !== undefined && !/^(?:true|false|on|off|yes|no|0|1)$/i.test(text)) {
      throw this.createError(name, 'true or false');
    }
    return text === undefined ? undefined : /^(?:true|on|yes|1)$/i.test(text);
  }

  /** Reads a duration with its unit. A bare number means seconds. */
  time(name: string): string | undefined {
    const text = this.text(name)?.replace(/^\d+$/, '$&s');
    if (text !== undefined && !/^\d+(?:ms|[smhd])$/.test(text)) throw this.createError(name, 'a time, such as 60s');
    return text;
  }

  /** Reads one string or a list of strings. */
  strings(name: string): readonly string[] {
    return this.#items(name).map(({ content }) => {
      if (typeof content !== 'string') throw this.createError(name, 'an array of strings');
      return content;
    });
  }

  block(name: string): HoconBlock | undefined {
    const content = this.#getAndMarkRead(name)?.content;
    if (content === undefined) return undefined;
    if (!(content instanceof Map)) throw this.createError(name, 'a block in braces');
    return this.#createChildBlock(name, content);
  }

  /** Reads a list of blocks. A string in the list is shorthand for a block with the single field `shorthandField`. */
  blocks(name: string, shorthandField: string): readonly HoconBlock[] {
    return this.#items(name).map((item) => {
      if (typeof item.content === 'string') return this.#createChildBlock(name, new Map([[shorthandField, item]]));
      if (!(item.content instanceof Map)) throw this.createError(name, 'a list of blocks in braces');
      return this.#createChildBlock(name, item.content);
    });
  }

  /** Reports a field as skipped, if the block has it. */
  skip(name: string, why: string): void {
    const line = this.#getAndMarkRead(name)?.line;
    if (line !== undefined) this.#skipped.push({ file: this.#file, line, option: this.#path + name, why });
  }

  /** Skips the whole block, and reports only the field `name`, which is the cause. */
  skipAll(name: string, why: string): void {
    this.skip(name, why);
    for (const other of this.names()) this.#readNames.add(other);
  }

  /**
   * Lists all skipped fields, including those of nested blocks. `findReason` gets the path of each field that was never
   * read.
   */
  listSkipped(findReason: (name: string) => string): readonly SkippedSetting[] {
    for (const name of this.names()) if (!this.#readNames.has(name)) this.skip(name, findReason(this.#path + name));
    return [...this.#skipped, ...this.#childBlocks.flatMap((block) => block.listSkipped(findReason))];
  }

  createError(name: string, expected: string): ClusterError {
    const { line = 1 } = this.#fields.get(name) ?? this.#fields.values().next().value ?? {};
    return new ClusterError('invalid-options', `${this.#file}:${line}: ${this.#path}${name}: expected ${expected}`);
  }

  #items(name: string): readonly HoconValue[] {
    const value = this.#getAndMarkRead(name);
    if (value === undefined) return [];
    return typeof value.content === 'string' || value.content instanceof Map ? [value] : value.content;
  }

  #getAndMarkRead(name: string): HoconValue | undefined {
    this.#readNames.add(name);
    return this.#fields.get(name);
  }

  #createChildBlock(name: string, fields: HoconObject): HoconBlock {
    const block = new HoconBlock(this.#file, `${this.#path}${name}.`, fields);
    this.#childBlocks.push(block);
    return block;
  }
}
