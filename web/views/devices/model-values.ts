/**
 * Formats and parses device values for the console, according to their models. A `ProductModel` declares the
 * properties, commands, events and settings of a kind of device, and a `ValueModel` gives the type, limits, title and
 * unit of one value. The file also generates sample values, for input hints and test reports.
 */
import type { ProductModel, ValueModel } from '../../../src/features/devices/api/product.ts';
import { unitToText } from '../../../src/features/devices/api/unit-text.ts';
import { readingToText, timeToText } from '../../data/format.ts';

/** Reads an own property. The name comes from outside, so it could be an inherited one such as `constructor`. */
export function findOwn<T>(fields: Readonly<Record<string, T>> | undefined, name: string): T | undefined {
  return fields !== undefined && Object.hasOwn(fields, name) ? fields[name] : undefined;
}

/** Returns the title of a product, property, command or event, and falls back to its name. */
export function titleOf(name: string, model: { readonly title?: string } | undefined): string {
  return model?.title ?? name;
}

/** Returns the unit of a value, formatted for display. */
export function unitOf(model: Pick<ValueModel, 'unit'> | undefined): string | undefined {
  return model?.unit === undefined ? undefined : unitToText(model.unit);
}

/** Returns the title of a value with its unit, as the label of a column or a field. */
export function labelOf(name: string, model: ValueModel | undefined): string {
  return model?.unit === undefined ? titleOf(name, model) : `${titleOf(name, model)} (${unitOf(model)})`;
}

/** Formats a value for display, without its unit. */
export function valueToText(value: unknown, model?: ValueModel): string {
  if (value === undefined) return '';
  if (typeof value === 'number') return model?.type === 'time' ? timeToText(value) : readingToText(value);
  return typeof value === 'string' && value !== '' ? value : JSON.stringify(value);
}

/** Formats a value for display, and appends the unit if it is a number. */
export function valueWithUnit(value: unknown, model: ValueModel | undefined): string {
  const text = valueToText(value, model);
  return typeof value === 'number' && model?.unit !== undefined ? `${text} ${unitOf(model)}` : text;
}

/** Describes the values that a model allows, such as `5 to 90`. Empty if it allows every value of its type. */
export function limitsToText({ oneOf, min, max, lengthMax, type, fields }: ValueModel): string {
  if (oneOf !== undefined) return oneOf.join(', ');
  if (fields !== undefined) {
    return Object.entries(fields)
      .map(([name, field]) => labelOf(name, field))
      .join(', ');
  }
  if (min !== undefined) return max === undefined ? `at least ${min}` : `${min} to ${max}`;
  if (max !== undefined) return `at most ${max}`;
  return lengthMax === undefined ? '' : `at most ${lengthMax} ${type === 'list' ? 'items' : 'characters'}`;
}

/** Returns a sample value that is valid for the model. */
export function sampleOf(model: ValueModel, nowMs: number): unknown {
  const { type, oneOf, fields = {}, items, lengthMax } = model;
  if (oneOf?.[0] !== undefined) return oneOf[0];
  if (type === 'number' || type === 'integer') return sampleNumber(model);
  if (type === 'boolean') return true;
  if (type === 'text') return 'ok'.slice(0, lengthMax);
  if (type === 'time') return nowMs;
  if (type === 'list') return items === undefined || lengthMax === 0 ? [] : [sampleOf(items, nowMs)];
  if (type === 'any') return 1;
  return Object.fromEntries(Object.entries(fields).map(([name, field]) => [name, sampleOf(field, nowMs)]));
}

/** Returns 21.5, a plausible temperature, if the model allows it. Otherwise returns the allowed value nearest to 1. */
function sampleNumber({ type, min = -Infinity, max = Infinity }: ValueModel): number {
  if (type === 'integer') return Math.min(Math.max(1, Math.ceil(min)), Math.floor(max));
  return min <= 21.5 && max >= 21.5 ? 21.5 : Math.min(Math.max(1, min), max);
}

const samplesMax = 8;

/** Returns a sample report with the first properties of a product. */
export function sampleReport(product: ProductModel | undefined, nowMs: number): Readonly<Record<string, unknown>> {
  const properties = Object.entries(product?.properties ?? {}).slice(0, samplesMax);
  if (properties.length === 0) return { temperature: 21.5 };
  return Object.fromEntries(properties.map(([name, model]) => [name, sampleOf(model, nowMs)]));
}

/** Returns the form key of the field `name` inside the object whose key is `parent`. */
export function toFieldKey(parent: string, name: string): string {
  return `${parent}/${encodeURIComponent(name)}`;
}

/**
 * Reads a value from the submitted inputs of `ModelField`, or returns `undefined` if they are empty. `key` is the name
 * of the input in the form, and `name` is used in the error for invalid JSON. A select submits the index of its choice.
 */
export function readModelField(
  formValues: Readonly<Record<string, string>>,
  key: string,
  name: string,
  model: ValueModel,
): unknown {
  if (model.type === 'object' && model.fields !== undefined) {
    const fieldValues = Object.entries(model.fields)
      .map(
        ([fieldName, field]) =>
          [fieldName, readModelField(formValues, toFieldKey(key, fieldName), fieldName, field)] as const,
      )
      .filter(([, value]) => value !== undefined);
    return fieldValues.length === 0 ? undefined : Object.fromEntries(fieldValues);
  }
  const text = formValues[key] ?? '';
  if (text === '') return undefined;
  const choices = choicesOf(model);
  if (choices !== undefined) return choices[Number(text)];
  if (model.type === 'text') return text;
  if (model.type === 'time') return new Date(text).getTime();
  // An unsafe integer stays a string, so that a 64-bit counter does not lose digits.
  if (model.type === 'integer') return Number.isSafeInteger(Number(text)) ? Number(text) : text;
  return model.type === 'number' ? Number(text) : readJson(text, titleOf(name, model));
}

/**
 * Returns the product's settings that can be edited in typed inputs, each with its stored value. A setting whose value
 * does not fit its model is omitted: the input would show it as empty, and saving would remove it.
 */
export function listTypedSettings(
  product: ProductModel | undefined,
  stored: Readonly<Record<string, unknown>> | undefined,
): readonly { readonly name: string; readonly model: ValueModel; readonly value: unknown }[] {
  return Object.entries(product?.settings ?? {})
    .map(([name, model]) => ({ name, model, value: findOwn(stored, name) }))
    .filter(({ model, value }) => fitsInput(value, model));
}

function fitsInput(value: unknown, model: ValueModel): boolean {
  const { type, fields } = model;
  if (value === undefined) return true;
  const choices = choicesOf(model);
  if (choices !== undefined) return choices.includes(value);
  if (type === 'text') return typeof value === 'string';
  if (type === 'number' || type === 'integer') return fitsNumberInput(value, model);
  // A JSON input can show any value, but the input for a time cannot be prefilled.
  if (type !== 'object' || fields === undefined) return type !== 'time';
  if (typeof value !== 'object' || value === null) return false;
  return Object.entries(value).every(([name, one]) => {
    const field = findOwn(fields, name);
    return field !== undefined && field.write !== false && fitsInput(one, field);
  });
}

function fitsNumberInput(value: unknown, { type, min = -Infinity, max = Infinity }: ValueModel): boolean {
  // A numeric string such as "90" was stored before the setting had a type. It is accepted, and saved as a number.
  const number = typeof value === 'string' && /^-?\d+(?:\.\d+)?$/.test(value) ? Number(value) : value;
  return typeof number === 'number' && number >= min && number <= max && (type === 'number' || number % 1 === 0);
}

/** Returns the choices for a select, or `undefined` if the model is neither an enumeration nor a boolean. */
export function choicesOf({ type, oneOf }: ValueModel): readonly unknown[] | undefined {
  return oneOf ?? (type === 'boolean' ? [true, false] : undefined);
}

function readJson(text: string, title: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw new Error(`${title} is not JSON. Write a number, a "text" in quotes, [1, 2] or {"on": true}.`, { cause });
  }
}
