import { detailsMax } from '../../base/error-body.ts';
import { ClusterError, type ErrorCode, readField } from '../../base/errors.ts';
import { optionError } from '../../base/option-checks.ts';
import { checkOptionNames } from '../../config/option-names.ts';
import { decodeWith, type TypedSchema } from '../bus/schema.ts';
import { checkRpcName, type ErrorDescription } from './contract.ts';

const errorCodeByStatus = { 400: 'invalid-value', 403: 'unauthorized', 404: 'not-found', 409: 'conflict' } as const;

/** Options of `defineError`. */
export interface ErrorOptions<Data, Given> {
  /** Checks the data when the error is created. The caller gets what the schema returns. @defaultValue no check */
  readonly schema?: TypedSchema<Given, Data>;
  /**
   * The HTTP status. The `code` of the `ClusterError` follows from it: `invalid-value`, `unauthorized`, `not-found` or
   * `conflict`. @defaultValue 409
   */
  readonly status?: keyof typeof errorCodeByStatus;
  /** Describes the error in its message and in the OpenAPI document. */
  readonly description?: string;
}

/** An error of `defineError`, as its handler throws it and its caller gets it. */
export interface DefinedError<Data> extends ClusterError {
  readonly details: { readonly code: string; readonly data: Data };
}

/** A kind of error that a handler can throw to its caller. */
export interface ErrorDefinition<Data = void, Given = Data> extends ErrorDescription {
  /**
   * Returns the error to throw. Throws `invalid-value` for data that the schema refuses, that is not JSON, or that is
   * too long.
   */
  create(data: Given, message?: string): DefinedError<Data>;
  /** Says whether something that was caught is this error. It compares the code, and trusts the data like a result. */
  readonly is: (error: unknown) => error is DefinedError<Data>;
}

/**
 * Gives an error a code and typed data. A method lists it in `errors`. Throws `invalid-options`.
 *
 * @example
 * const soldOut = defineError('sold-out', { schema: z.object({ left: z.number() }) });
 * const unknownItem = defineError<{ item: string }>('unknown-item', { status: 404 });
 */
export function defineError<Data = void, Given = Data>(
  code: string,
  options: ErrorOptions<Data, Given> = {},
): ErrorDefinition<Data, Given> {
  checkRpcName('the code of an error', code);
  checkOptionNames(options, new Set(['schema', 'status', 'description']), `error ${code}`);
  const { schema, status = 409, description } = options;
  const clusterErrorCode: ErrorCode | undefined = typeof status === 'number' ? errorCodeByStatus[status] : undefined;
  if (clusterErrorCode === undefined) throw optionError('status', 'give 400, 403, 404 or 409', status);
  const decode = schema === undefined ? undefined : decodeWith(schema);
  return {
    code,
    status,
    schema,
    description,
    create: (given, message = description) => {
      const details = { code, data: decode === undefined ? given : decode(given) };
      checkDetails(code, details);
      const error = new ClusterError(clusterErrorCode, message === undefined ? code : `${code}: ${message}`, {
        details,
      });
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- its details are those of the line above
      return error as DefinedError<Data>;
    },
    // Not `instanceof`: the definition may come from `scalebus/browser`, which is a second copy of this code.
    is: (error): error is DefinedError<Data> =>
      readField(error, 'name') === 'ClusterError' && readField(readField(error, 'details'), 'code') === code,
  };
}

/**
 * Details are sent as JSON. Rejects values that JSON would change or drop, so that the caller gets the declared type.
 */
function checkDetails(code: string, details: object): void {
  let cause: unknown;
  try {
    if (JSON.stringify(details, rejectNonJson).length <= detailsMax) return;
  } catch (error) {
    cause = error;
  }
  const text = `the data of error ${code} must be JSON of at most ${detailsMax} characters`;
  throw new ClusterError('invalid-value', text, { cause });
}

function rejectNonJson(this: object, key: string, value: unknown): unknown {
  // `value` differs from the original property if that has a `toJSON` method, as a date does.
  const original: unknown = Reflect.get(this, key);
  // The slice takes `Array` from `[object Array]`. Numbers are checked separately, because JSON has no NaN or Infinity.
  const isJson = Number.isFinite(value) || jsonTags.has(Object.prototype.toString.call(value).slice(8, -1));
  if (isJson && value === original) return value;
  throw new ClusterError('invalid-value', `${key} is not valid JSON`);
}

const jsonTags = new Set(['Object', 'Array', 'String', 'Boolean', 'Null', 'Undefined']);
