import { checkSchemas } from '../../cluster/rpc/contract.ts';
import {
  checkFlag,
  checkFunction,
  checkNumber,
  checkObject,
  checkOptionNames,
  optionError,
} from '../../base/option-checks.ts';
import type {
  CheckedDefinition,
  NoMethods,
  ObjectDefinition,
  ObjectMethods,
  ObjectReads,
  ObjectSchemas,
  ObjectType,
} from './api.ts';
import { findGivenMs } from '../../config/given-time.ts';

/** Describes a type of keyed objects, for `node.objects.define` and `node.objects.get`. Throws `invalid-options`. */
export function defineObject<
  State,
  Methods extends ObjectMethods<State>,
  Reads extends ObjectReads<State> = NoMethods,
  Schemas extends ObjectSchemas = NoMethods,
>(
  name: string,
  definition: CheckedDefinition<State, Methods, Reads, Schemas>,
): ObjectType<State, Methods, Reads, Schemas> {
  checkTypeName(name);
  checkOptionNames(definition, optionNames, `the object type ${name}`);
  const { state, methods, reads = {}, schemas = {}, merge, strict, stored } = definition;
  if (state === undefined) {
    throw optionError('state', 'give the state of a new object, or a function that returns it', state);
  }
  checkMethods('methods', methods, {});
  checkMethods('reads', reads, methods);
  checkMethodSchemas(schemas, Object.keys({ ...methods, ...reads }));
  if (merge !== undefined) checkFunction('merge', merge);
  readTimes(definition);
  if (strict !== undefined) checkFlag('strict', strict);
  if (stored !== undefined) checkFlag('stored', stored);
  return { name, definition };
}

/** The times of a definition in milliseconds, with their defaults. Throws `invalid-options`. */
export function readTimes(
  definition: Pick<ObjectDefinition<unknown, unknown, unknown>, 'idle' | 'idleMs' | 'methodMax' | 'methodMsMax'>,
): { readonly idleMs: number; readonly methodMsMax: number } {
  const idleMs = findGivenMs('idle', definition.idle, definition.idleMs) ?? 30_000;
  const methodMsMax = findGivenMs('methodMax', definition.methodMax, definition.methodMsMax) ?? 30_000;
  checkNumber('idleMs', idleMs, 10, 86_400_000);
  checkNumber('methodMsMax', methodMsMax, 10, 3_600_000);
  return { idleMs, methodMsMax };
}

/** Throws `invalid-options` for an invalid type name. */
export function checkTypeName(name: unknown): void {
  if (typeof name === 'string' && /^[\p{L}\p{N}][\p{L}\p{N}_.-]{0,99}$/u.test(name)) return;
  throw optionError(
    'the name of an object type',
    'give up to 100 letters, digits, dots, hyphens and underscores',
    name,
  );
}

/** False for names that are too long, or that JavaScript itself reads, such as `then` when a client is awaited. */
export function isMethodName(name: string): boolean {
  return name !== 'then' && name !== 'toJSON' && !(name in Object.prototype) && name.length <= methodLengthMax;
}

/** Maximum length of a method name. */
export const methodLengthMax = 128;

function checkMethods(option: string, methods: object, usedNames: object): void {
  checkObject(option, 'give an object with functions', methods);
  for (const [name, method] of Object.entries(methods)) {
    checkFunction(`${option}.${name}`, method);
    if (!isMethodName(name) || name in usedNames) {
      throw optionError(option, 'give a short name that has no other use', name);
    }
  }
}

function checkMethodSchemas(schemas: ObjectSchemas, methods: readonly string[]): void {
  checkOptionNames(schemas, new Set(methods), 'schemas');
  for (const [name, methodSchemas] of Object.entries(schemas)) {
    checkOptionNames(methodSchemas, new Set(['input', 'output']), `the schemas of ${name}`);
    checkSchemas(methodSchemas);
  }
}

const optionNames = new Set([
  'state',
  'methods',
  'reads',
  'schemas',
  'merge',
  'idle',
  'idleMs',
  'methodMax',
  'methodMsMax',
  'copies',
  'strict',
  'stored',
  'slots',
]);
