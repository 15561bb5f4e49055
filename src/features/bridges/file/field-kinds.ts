/**
 * Field types that are specific to bridges. Parsing them needs the expression compiler and the secrets of the bridge
 * file.
 */
import { must } from '../../../base/assert.ts';
import type { Sliced } from '../../../base/time/slices.ts';
import { isRecord } from '../../../config/field-errors.ts';
import type { Field, ReadContext, ReadOptions } from '../../../config/field.ts';
import { converted, either, lateSecret, lazy, list, map, text } from '../../../config/kinds.ts';
import { findFileName } from '../../../config/read-leaf.ts';
import { type LateSecret, resolveSecret } from '../../../config/secret-text.ts';
import type { BusEvent } from '../../../cluster/bus/api.ts';
import type { SecretRedactor } from './secret-redactor.ts';

/** A compiled expression or template. */
export type EventFunction<Value> = (event: BusEvent) => Value;

/** A compiled expression. `inSlices` computes the same result in time slices, and is much slower for a small value. */
export type Expression = EventFunction<unknown> & { readonly inSlices: EventFunction<Sliced<unknown>> };

/** Reads the current value of a secret. */
export type SecretReader = () => Promise<string>;

/** Compiler for the rule language. Each method throws if its source is invalid. */
export interface Language {
  expression(text: string): Expression;
  condition(text: string): EventFunction<boolean>;
  text(text: string): EventFunction<string>;
  topic(text: string): EventFunction<string>;
}

/** The compiler and the secrets that are used to parse one group of fields. */
export interface GroupTools {
  readonly language: Language;
  readonly secrets: SecretRedactor;
}

/** Passes `GroupTools` to the field converters below, keyed by the options object of the current `read` call. */
export const toolsByOptions = new WeakMap<ReadOptions, GroupTools>();

function toolsOf({ options }: ReadContext): GroupTools {
  return must(toolsByOptions.get(options), 'the tools of a bridge file');
}

/** A string that may be empty. */
export const anyString = text({ min: 0, expected: 'a string, in quotes if it begins with a brace' });

/** One string, or a list of strings. */
export const stringList = list(anyString, { single: true });

/** Lets a map entry have no value after its colon. The missing value is replaced by the string `empty`. */
export function orEmpty<F extends Field>(field: F, empty = ''): F {
  return { ...field, traits: { ...field.traits, prepare: (value) => value ?? empty } };
}

/** An expression of the rule language, or an object of expressions. */
export const expression: Field<unknown, Expression, 'optional'> = converted(
  either([anyString, map(lazy(() => orEmpty(expression, 'null')))], { expected: 'an expression' }),
  (source, context) =>
    isRecord(source) ? joinFields(Object.entries(source)) : toolsOf(context).language.expression(source),
);

function joinFields(parts: readonly (readonly [name: string, read: Expression])[]): Expression {
  const run: EventFunction<unknown> = (event) => Object.fromEntries(parts.map(([name, read]) => [name, read(event)]));
  function* inSlices(event: BusEvent): Sliced<unknown> {
    const results: [string, unknown][] = [];
    for (const [name, read] of parts) results.push([name, yield* read.inSlices(event)]);
    return Object.fromEntries(results);
  }
  return Object.assign(run, { inSlices });
}

/** A boolean expression. */
export const condition = converted(anyString, (source, context) => toolsOf(context).language.condition(source));

/** A string template with `{expressions}`. */
export const template = converted(anyString, (source, context): EventFunction<string> =>
  /[{}]/.test(source) ? toolsOf(context).language.text(source) : () => source,
);

/** A template for a bus topic, with `{expressions}`. */
export const topicTemplate = converted(anyString, (source, context) => toolsOf(context).language.topic(source));

/**
 * Returns a function that resolves the secret. Throws immediately if the bridge may not read one of its variables or
 * files.
 */
function toReader(parts: LateSecret, context: ReadContext): SecretReader {
  const { secrets } = toolsOf(context);
  for (const part of parts) if (typeof part !== 'string') secrets.source(part.source, part.name);
  // Unlike `${NAME}`, `{ env: NAME }` accepts an empty variable.
  if (isRecord(context.value)) return () => resolveSecret(parts, (source, name) => secrets.source(source, name)());
  return () => resolveSecret(parts, (_source, name) => secrets.readPlaceholder(name));
}

const expected = 'a string, { env: NAME } or { file: PATH }';

/**
 * A string that may refer to variables or files, which are only read when the bridge connects. Unlike with
 * `bridgeSecret`, the value is not redacted.
 */
export const lateString = converted(lateSecret({ expected }), toReader);

/** A secret that is read on every connect, and is then redacted from error messages. */
export const bridgeSecret = converted(lateString, (read, context): SecretReader => {
  const { secrets } = toolsOf(context);
  return async () => secrets.register(await read());
});

/**
 * A signing key. Unlike other secrets, a key that the YAML tag `!file` has included keeps its trailing line break,
 * because receivers verify with the whole file.
 */
export const signingSecret = converted(bridgeSecret, (read, context): SecretReader => {
  if (findFileName(context) === undefined) return read;
  const fileContent = String(context.value);
  // `read` is called only to register the key for redaction.
  return () => read().then(() => fileContent);
});

/** The path of a file on the node. The file is read on every connect. */
export const nodeFile = converted(anyString, (name, context) => toolsOf(context).secrets.source('file', name));
