/**
 * Reads and validates the input of an HTTP API request from its query string and its JSON body. A `Shape` declares the
 * fields that the endpoint accepts.
 */
import { formOf, type ResolvedShape, type Shape, findShortName } from '../config/field.ts';
import { fields } from '../config/kinds.ts';
import { read } from '../config/read.ts';
import { bothCases, findSimilarName, suggestName } from '../config/similar-names.ts';
import { findDataError } from '../base/data.ts';
import { ClusterError, errorText, withoutCode, readField } from '../base/errors.ts';
import { bytesToText } from '../base/text.ts';
import type { ConsoleRequest } from './http-message.ts';
import { isJsonTooDense, tooDenseText } from '../base/json-size.ts';
import { parseExactJson } from '../base/parse-json.ts';

/** Reads the query string. Empty and unknown parameters are ignored. Throws `invalid-options`. */
export function readQuery<S extends Shape>(shape: S, { query }: Pick<ConsoleRequest, 'query'>): ResolvedShape<S> {
  const parameters = Object.entries(shape).flatMap(([name, field]) =>
    spellingsOf(shape, name)
      .filter((key) => (query.get(key) ?? '') !== '')
      .map((key) => [key, formOf(field).kind === 'list' ? query.getAll(key) : query.get(key)] as const),
  );
  return readFields(shape, Object.fromEntries(parameters), 'text');
}

/** Throws `invalid-options` for a parameter, or a repeated value of one, that `readQuery` would ignore. */
export function checkQuery(shape: Shape, { query }: Pick<ConsoleRequest, 'query'>): void {
  const names = Object.keys(shape);
  for (const key of new Set(query.keys())) {
    const [, field] = Object.entries(shape).find(([name]) => spellingsOf(shape, name).includes(key)) ?? [];
    if (field === undefined) {
      const text = `this address has only the parameters ${names.join(', ')}, and not ${suggestName(key, names)}`;
      throw new ClusterError('invalid-options', text);
    }
    const values = query.getAll(key);
    if (values.length === 1) continue;
    if (formOf(field).kind !== 'list') throw new ClusterError('invalid-options', `${key}: give it only once`);
    if (values.includes('')) throw new ClusterError('invalid-options', `${key}: leave out the empty value`);
  }
}

/**
 * A lenient alternative to `checkQuery`, for endpoints that are documented to ignore unknown parameters such as cache
 * busters. It throws `invalid-options` only if the client clearly expects a parameter to have an effect that it would
 * not have. That is the case for a field of the body, and for `group` and `idempotencyKey`, which are options of the
 * Node.js API that not every endpoint supports.
 */
export function rejectMisplacedOptions(
  shape: Shape,
  body: Shape | undefined,
  request: Pick<ConsoleRequest, 'query' | 'body'>,
): void {
  const { query } = request;
  if (query.size === 0) return;
  let json: unknown;
  for (const name of [...Object.keys(body ?? {}), 'group', 'idempotencyKey']) {
    if (name in shape || spellingsOf(body ?? {}, name).every((key) => (query.get(key) ?? '') === '')) continue;
    const isField = body !== undefined && name in body;
    // If the client also sends the field in the body, nothing is lost.
    if (isField && spellingsOf(body, name).some((key) => readField((json ??= readJson(request)), key) !== undefined)) {
      continue;
    }
    const advice = isField ? ': put it into the body' : '';
    throw new ClusterError('invalid-options', `this endpoint has no parameter ${name}${advice}`);
  }
}

/** Reads a body that is an object with only these fields. Throws `invalid-options` or `invalid-value`. */
export function readBody<S extends Shape>(shape: S, request: Pick<ConsoleRequest, 'body'>): ResolvedShape<S> {
  const value = readJson(request) ?? {};
  const names = Object.keys(shape);
  if (typeof value !== 'object' || Array.isArray(value)) {
    throw new ClusterError('invalid-value', `the body must be an object with ${names.join(', ')}`);
  }
  const unknown = Object.keys(value).find((key) => !names.some((name) => spellingsOf(shape, name).includes(key)));
  if (unknown === undefined) return readFields(shape, value, 'code');
  const similar = findSimilarName(
    unknown,
    names.flatMap((name) => spellingsOf(shape, name)),
  );
  const advice = `possible are ${names.join(', ')}${similar === undefined ? '' : `; did you mean ${similar}?`}`;
  throw new ClusterError('invalid-value', `the body has the field ${unknown}; ${advice}`);
}

/** Lists the accepted spellings of a field. For example, `timeoutMs` is also read as `timeout` and `timeout_ms`. */
function spellingsOf(shape: Shape, name: string): readonly string[] {
  const withUnit = shape[name] && findShortName(shape, name, shape[name]);
  return [name, ...bothCases(name), ...(withUnit === undefined ? [] : bothCases(withUnit))];
}

/**
 * Validates the input. With `from` set to `text`, all values are strings, as in a query, and are converted to the types
 * of their fields. With `code`, they already have those types.
 */
function readFields<S extends Shape>(shape: S, input: object, from: 'code' | 'text'): ResolvedShape<S> {
  for (const [name, { traits }] of Object.entries(shape)) {
    if (traits.required !== true || spellingsOf(shape, name).some((key) => key in input)) continue;
    throw new ClusterError(
      'invalid-options',
      `${name} is missing: add ${from === 'text' ? `?${name}=…` : 'it to the body'}`,
    );
  }
  try {
    return read(fields(shape), input, { from, allowsEmpty: 'except-data' });
  } catch (cause) {
    // Drop the error's details. They serve to find the line in a configuration file, and mean nothing to an HTTP
    // client.
    throw new ClusterError('invalid-options', withoutCode(errorText(cause)), { cause });
  }
}

/** Parses the body as JSON. An empty body is `undefined`. */
export function readJson({ body }: Pick<ConsoleRequest, 'body'>): unknown {
  if (body.length === 0) return undefined;
  const text = bytesToText(body);
  // Dense JSON has so many objects and arrays that parsing it would need too much memory.
  if (isJsonTooDense(text)) throw new ClusterError('too-large', `the body is refused: ${tooDenseText}`, { ran: false });
  let value: unknown;
  try {
    value = parseExactJson(text);
  } catch (error) {
    throw new ClusterError('invalid-value', 'the body is not valid JSON', { cause: error });
  }
  const problem = findDataError(value);
  if (problem === undefined) return value;
  throw new ClusterError('invalid-value', 'the body is nested too deeply, or has a field that cannot be sent', {
    details: problem,
  });
}
