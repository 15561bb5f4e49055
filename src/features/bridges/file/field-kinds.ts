/** The kinds of fields that only bridges have. They need the language and the secrets of their file. */
import { must } from '../../../base/assert.js';
import type { Sliced } from '../../../base/time/slices.js';
import { isRecord } from '../../../config/faults.js';
import type { Field, Reading, ReadOptions } from '../../../config/field.js';
import { converted, either, lateSecret, lazy, list, map, text } from '../../../config/kinds.js';
import { findFileName } from '../../../config/read-leaf.js';
import { type LateSecret, resolveSecret } from '../../../config/secret-text.js';
import type { BusEvent } from '../../../cluster/bus/api.js';
import type { SecretRedactor } from './secret-redactor.js';

/** A compiled expression or template. */
export type OfEvent<Value> = (event: BusEvent) => Value;

/** A compiled expression. `inSlices` gives the same with pauses, and is much slower for a short value. */
export type Expression = OfEvent<unknown> & { readonly inSlices: OfEvent<Sliced<unknown>> };

/** Reads the current value of a secret. */
export type ReadText = () => Promise<string>;

/** The rule language. Each method throws for a mistake in the text. */
export interface Language {
  expression(text: string): Expression;
  condition(text: string): OfEvent<boolean>;
  text(text: string): OfEvent<string>;
  topic(text: string): OfEvent<string>;
}

/** What the fields of one group are read with. */
export interface GroupTools {
  readonly language: Language;
  readonly secrets: SecretRedactor;
}

/** The tools of each reading, by its options. */
export const toolsByOptions = new WeakMap<ReadOptions, GroupTools>();

function toolsOf({ options }: Reading): GroupTools {
  return must(toolsByOptions.get(options), 'the tools of a bridge file');
}

/** A text that may be empty. */
export const anyText = text({ least: 0, expected: 'a string, in quotes if it begins with a brace' });

/** One text, or a list of texts. */
export const texts = list(anyText, { single: true });

/** A value in a map that may have nothing after its colon. That counts as the text `empty`. */
export function orEmpty<F extends Field>(field: F, empty = ''): F {
  return { ...field, traits: { ...field.traits, prepare: (value) => value ?? empty } };
}

/** An expression of the rule language, or an object of expressions. */
export const expression: Field<unknown, Expression, 'optional'> = converted(
  either([anyText, map(lazy(() => orEmpty(expression, 'null')))], { expected: 'an expression' }),
  (given, reading) =>
    isRecord(given) ? joinFields(Object.entries(given)) : toolsOf(reading).language.expression(given),
);

function joinFields(parts: readonly (readonly [name: string, read: Expression])[]): Expression {
  const run: OfEvent<unknown> = (event) => Object.fromEntries(parts.map(([name, read]) => [name, read(event)]));
  function* inSlices(event: BusEvent): Sliced<unknown> {
    const results: [string, unknown][] = [];
    for (const [name, read] of parts) results.push([name, yield* read.inSlices(event)]);
    return Object.fromEntries(results);
  }
  return Object.assign(run, { inSlices });
}

/** An expression that gives true or false. */
export const condition = converted(anyText, (given, reading) => toolsOf(reading).language.condition(given));

/** A text with `{expressions}`. */
export const template = converted(anyText, (given, reading): OfEvent<string> =>
  /[{}]/.test(given) ? toolsOf(reading).language.text(given) : () => given,
);

/** A topic of the bus with `{expressions}`. */
export const topicTemplate = converted(anyText, (given, reading) => toolsOf(reading).language.topic(given));

/** Throws at once if the bridge may not read one of the variables or files. */
function toReader(parts: LateSecret, reading: Reading): ReadText {
  const { secrets } = toolsOf(reading);
  for (const part of parts) if (typeof part !== 'string') secrets.source(part.source, part.name);
  // `{ env: NAME }` has always taken an empty variable.
  if (isRecord(reading.value)) return () => resolveSecret(parts, (source, name) => secrets.source(source, name)());
  return () => resolveSecret(parts, (_source, name) => secrets.readPlaceholder(name));
}

const expected = 'a string, { env: NAME } or { file: PATH }';

/** Like `bridgeSecret`, for a value that reports may show. */
export const lateText = converted(lateSecret({ expected }), toReader);

/** A secret that is read at each connect, and then hidden in all reports. */
export const bridgeSecret = converted(lateText, (read, reading): ReadText => {
  const { secrets } = toolsOf(reading);
  return async () => secrets.keep(await read());
});

/** A key that signs. Receivers check with the whole attached file, also with the line break at its end. */
export const signingSecret = converted(bridgeSecret, (read, reading): ReadText => {
  if (findFileName(reading) === undefined) return read;
  const whole = String(reading.value);
  // Reading it hides it in reports.
  return () => read().then(() => whole);
});

/** The path of a file of the node, which is read at each connect. */
export const nodeFile = converted(anyText, (name, reading) => toolsOf(reading).secrets.source('file', name));
