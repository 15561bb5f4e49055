import { findNumber } from '../../../config/read-leaf.js';
import { withoutUndefined } from '../../../core/option-checks.js';
import type { ThingModel, ValueModel } from '../api/product.js';
import type { DocumentField } from './document-field.js';
import { readListed, readRange } from './own-model.js';

/** Reads a thing model (TSL) of Aliyun IoT, in its complete or its simplified form. */
export function readAliyunModel(root: DocumentField): ThingModel {
  return {
    properties: readListed(root.at('properties').items(), 'identifier', (item) => ({
      ...readMember(item),
      write: !item.at('accessMode').is('r'),
    })),
    events: readListed(without(root.at('events'), ['post']), 'identifier', (item) =>
      withoutUndefined({ title: item.at('name').given?.text(), data: readObject(item.at('outputData')) }),
    ),
    commands: readListed(without(root.at('services'), ['get', 'set']), 'identifier', (item) =>
      withoutUndefined({
        title: item.at('name').given?.text(),
        input: readObject(item.at('inputData')),
        output: readObject(item.at('outputData')),
      }),
    ),
  };
}

/** Aliyun generates `post`, `get` and `set` from the properties. They are our report, `read` and `write`. */
function without(list: DocumentField, names: readonly unknown[]): readonly DocumentField[] {
  return list.items().filter((item) => !names.includes(item.at('identifier').name()));
}

function readObject(members: DocumentField): ValueModel {
  return { type: 'object', fields: readListed(members.items(), 'identifier', readMember) };
}

function readMember(field: DocumentField): ValueModel {
  return withoutUndefined({ ...readType(field.at('dataType')), title: field.at('name').given?.text() });
}

function readType(field: DocumentField): ValueModel {
  const type = field
    .at('type')
    .word(['int', 'long', 'float', 'double', 'text', 'date', 'bool', 'enum', 'struct', 'array']);
  const specs = field.at('specs');
  if (type === 'date') return { type: 'time' };
  // These devices send and expect 0 and 1.
  if (type === 'bool') return { type: 'integer', oneOf: [0, 1] };
  if (type === 'enum') return readEnum(specs);
  if (type === 'struct') return specs.given === undefined ? { type: 'object' } : readObject(specs);
  if (type === 'text') return withoutUndefined({ type, lengthMax: specs.at('length').given?.number() });
  if (type === 'array') return readArray(specs);
  const unit = specs.at('unit').given?.text();
  return withoutUndefined({
    type: type === 'int' || type === 'long' ? 'integer' : 'number',
    unit,
    ...readRange(specs),
  } as const);
}

function readArray(specs: DocumentField): ValueModel {
  const items = specs.at('item').given && readType(specs.at('item'));
  return withoutUndefined({ type: 'list', lengthMax: specs.at('size').given?.number(), items } as const);
}

function readEnum(specs: DocumentField): ValueModel {
  const values = specs.entries().map(([value]) => value);
  if (values.length === 0) return { type: 'integer' };
  const areNumbers = values.every((value) => findNumber(value) !== undefined);
  return areNumbers ? { type: 'integer', oneOf: values.map(Number) } : { type: 'text', oneOf: values };
}
