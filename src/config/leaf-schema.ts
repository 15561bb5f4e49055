import {
  boolean,
  check,
  custom,
  type GenericSchema,
  integer,
  literal,
  maxLength,
  maxValue,
  minLength,
  minValue,
  number,
  pipe,
  regex,
  string,
  union,
  unknown,
} from 'valibot';
import { findAddress } from '../base/address.ts';
import type { LeafForm, Range } from './field.ts';

const schemas = new WeakMap<LeafForm, GenericSchema>();

/**
 * Returns the Valibot schema for a leaf, which is a configuration field without nested fields, such as a number with
 * its range. The schema validates the value after it was parsed from text, and is also the source of its JSON Schema.
 * It is built on first use, and cached.
 */
export function schemaOf(form: LeafForm): GenericSchema {
  const schema = schemas.get(form) ?? createSchema(form);
  schemas.set(form, schema);
  return schema;
}

function createSchema(form: LeafForm): GenericSchema {
  switch (form.kind) {
    case 'text': {
      const text = pipe(string(), minLength(form.min), maxLength(form.max));
      return form.pattern === undefined ? text : pipe(text, regex(form.pattern));
    }
    case 'name':
    case 'path':
      return pipe(string(), minLength(1));
    case 'secret':
      return pipe(string(), minLength(form.min));
    case 'address':
      return pipe(
        string(),
        check((text) => findAddress(text) !== undefined),
      );
    case 'count':
    case 'duration':
    case 'size':
    case 'number':
      return createAmount(form);
    case 'boolean':
      return boolean();
    case 'choice':
      return union(form.words.map((word) => literal(word)));
    case 'code':
      return custom(form.isValid);
    case 'data':
      break;
  }
  return unknown();
}

function createAmount(form: LeafForm & Range): GenericSchema {
  const amount = pipe(number(), minValue(form.min), maxValue(form.max));
  return form.kind === 'number' || (form.kind === 'duration' && form.hasFractions) ? amount : pipe(amount, integer());
}
