import { isRecord } from '../../../config/field-errors.ts';
import { findNumber } from '../../../config/read-leaf.ts';
import { isDate } from '../../../base/data.ts';
import { describeGiven } from '../../../base/option-checks.ts';
import { findEpochMs } from '../../../base/time/epoch.ts';
import { findOwn } from '../../../base/own-property.ts';
import type { StandardSchema } from '../../../cluster/bus/schema.ts';
import type { ValueModel } from '../api/product.ts';
import { parseValue } from './parse-value.ts';

type Fields = Readonly<Record<string, unknown>>;

/**
 * Validates the values of one device message or command against the model of its product, and converts them to the
 * declared types, such as `'21.5'` to 21.5. It does not throw: the caller reads `firstError` and `unknownFieldCount`
 * afterwards. A value is copied only if something in it is converted.
 */
export class ValueCheck {
  /** The first validation error. */
  firstError: string | undefined;
  /** The number of fields that are not in the model. */
  unknownFieldCount = 0;
  readonly #isCommand: boolean;
  readonly #isPartial: boolean;
  readonly #path: (string | number)[] = [];

  /**
   * With `isCommand`, the check is strict. A device may send unknown fields, and `null` for a value that it does not
   * have, but a command may not. With `isPartial`, required fields of objects may be missing.
   */
  constructor(isCommand: boolean, isPartial = false) {
    this.#isPartial = isPartial;
    this.#isCommand = isCommand;
  }

  /** Checks one value, and returns it converted to the type of its model. */
  value(name: string | number, value: unknown, model: ValueModel): unknown {
    if ((value === null || value === undefined) && !this.#isCommand) return value;
    this.#path.push(name);
    if (this.#isCommand && model.write === false) this.firstError ??= `${this.#path.join('.')} is read-only`;
    const result = this.#convert(value, model);
    if (model.oneOf?.some((choice) => choice === result) === false) {
      this.#fail(value, `not one of ${model.oneOf.slice(0, 20).join(', ')}`);
    }
    this.#path.pop();
    return result;
  }

  /** Checks and converts the fields of an object. */
  fields(object: Fields, { fields, items }: ValueModel): Fields {
    if (fields === undefined && items === undefined) return object;
    let copy: Record<string, unknown> | undefined;
    for (const name in object) {
      const model = findOwn(fields, name) ?? items;
      const value = object[name];
      if (value === undefined) continue;
      if (model === undefined) this.#onUnknown(name, fields);
      else {
        const result = this.value(name, value, model);
        if (result !== value) (copy ??= { ...object })[name] = result;
      }
    }
    return copy ?? object;
  }

  /** Applies the schema of a contract to a value that the model has converted. The schema's output is not used. */
  refine(name: string, value: unknown, schema: StandardSchema | undefined): void {
    if (schema !== undefined) this.firstError ??= parseValue(name, value, schema, !this.#isCommand).why;
  }

  /** Applies `refine` to each property that has a value. A schema cannot check the changed part of an object. */
  refineProperties(properties: Fields, schemas: ReadonlyMap<string, StandardSchema> | undefined): void {
    if (schemas === undefined) return;
    for (const name in properties) {
      const value = properties[name] ?? undefined;
      if (value !== undefined && !(this.#isPartial && isRecord(value))) this.refine(name, value, schemas.get(name));
    }
  }

  #convert(value: unknown, model: ValueModel): unknown {
    const { type } = model;
    if (type === 'number' || type === 'integer') return this.#number(value, model);
    if (type === 'boolean') return booleanValues.get(value) ?? this.#fail(value, 'not true or false');
    if (type === 'text') return this.#text(value, model);
    if (type === 'time') return isTime(value) ? value : this.#epochTime(value);
    if (type === 'list') return this.#list(value, model);
    return type === 'object' ? this.#object(value, model) : value;
  }

  #number(value: unknown, { type, min = -Infinity, max = Infinity }: ValueModel): unknown {
    const number = typeof value === 'bigint' ? Number(value) : findNumber(value);
    if (number === undefined) return this.#fail(value, 'not a number');
    if (type === 'integer' && !Number.isInteger(number)) this.#fail(number, 'not an integer');
    if (number < min) this.#fail(number, `below the minimum ${min}`);
    if (number > max) this.#fail(number, `above the maximum ${max}`);
    // Return the original value, because a `number` would lose digits of a 64-bit counter.
    return type === 'integer' && Math.abs(number) > Number.MAX_SAFE_INTEGER ? value : number;
  }

  /** Converts an epoch timestamp to milliseconds. In a command, it stays in the unit that the sender chose. */
  #epochTime(value: unknown): unknown {
    const timestamp = findNumber(value);
    if (timestamp === undefined) return this.#fail(value, 'not a time');
    return this.#isCommand ? timestamp : (findEpochMs(timestamp) ?? timestamp);
  }

  #text(value: unknown, { lengthMax = Infinity, oneOf }: ValueModel): unknown {
    if (oneOf !== undefined && (typeof value === 'number' || typeof value === 'boolean')) return String(value);
    if (typeof value !== 'string') return this.#fail(value, 'not a string');
    return value.length > lengthMax ? this.#fail(value, `longer than ${lengthMax} characters`) : value;
  }

  #list(value: unknown, { lengthMax = Infinity, items }: ValueModel): unknown {
    if (!Array.isArray(value)) return this.#fail(value, 'not a list');
    if (value.length > lengthMax) return this.#fail(value, `longer than ${lengthMax} items`);
    return items === undefined ? value : value.map((item, index) => this.value(index, item, items));
  }

  #object(value: unknown, model: ValueModel): unknown {
    const object = value ?? {};
    if (!isRecord(object)) return this.#fail(value, 'not an object');
    for (const name in model.fields) {
      const isMissing = model.fields[name]?.required === true && (findOwn(object, name) ?? undefined) === undefined;
      if (isMissing && !this.#isPartial) this.firstError ??= `${[...this.#path, name].join('.')} is missing`;
    }
    // A missing object was replaced by `{}` only to check its required fields, and is returned as it was.
    return object === value ? this.fields(object, model) : value;
  }

  #onUnknown(name: string, fields: Fields = {}): void {
    if (!this.#isCommand) this.unknownFieldCount += 1;
    else this.firstError ??= `${this.#path.join('.')} has no field ${describeGiven(name)}; ${listNames(fields)}`;
  }

  /** Records the error if it is the first one, and returns the value unchanged. */
  #fail(value: unknown, why: string): unknown {
    this.firstError ??= `${this.#path.join('.').slice(0, 200)} is ${describeGiven(value)}, ${why}`;
    return value;
  }
}

/** Lists the known names, for the end of an error message about an unknown name. */
export function listNames(members: Fields): string {
  const names = Object.keys(members);
  return names.length === 0
    ? 'it has none'
    : `it has ${names.slice(0, 20).join(', ')}${names.length > 20 ? ', …' : ''}`;
}

const booleanValues = new Map<unknown, boolean>([
  ...[true, 'true', 1, '1'].map((value) => [value, true] as const),
  ...[false, 'false', 0, '0'].map((value) => [value, false] as const),
]);

function isTime(value: unknown): boolean {
  if (typeof value !== 'string') return isRecord(value) && isDate(value);
  return /^\d{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])(?:[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d(?::?\d\d)?)?)?$/.test(
    value,
  );
}
