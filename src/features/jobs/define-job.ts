import { checkSchemas } from '../../cluster/rpc/contract.ts';
import type { checkValue } from '../../cluster/rpc/serving/schema-check.ts';
import { checkName } from '../../base/stored-values.ts';
import { data } from '../../config/kinds.ts';
import { methodOptions } from '../../config/method-options.ts';

type AnySchema = Parameters<typeof checkValue>[0];
type Schema<In, Out> = AnySchema & {
  readonly '~standard': { readonly types?: { readonly input: In; readonly output: Out } | undefined };
};

/** The schemas of a job, of zod, valibot, arktype or another Standard Schema library. */
export interface JobSchemas<Input, Result, Parsed, Returned> {
  /** Checked by `start`, and again before each attempt. The handler gets what the schema returns. @defaultValue no check */
  readonly input?: Schema<Input, Parsed>;
  /** Checks what the handler returns. The result of the run is what the schema returns. @defaultValue no check */
  readonly output?: Schema<Returned, Result>;
}

/**
 * The name and types of a job, which all programs share. `start` takes `Input`, the handler gets `Parsed` and returns
 * `Returned`, and a status has `Result`.
 */
export interface JobContract<Input = unknown, Result = unknown, Parsed = Input, Returned = Result> {
  readonly name: string;
  readonly input: AnySchema | undefined;
  readonly output: AnySchema | undefined;
  /** For the compiler only; there is no such field at run time. */
  readonly types?: {
    readonly input: Input;
    readonly result: Result;
    readonly parsed: Parsed;
    readonly returned: Returned;
  };
}

const schemaFields = methodOptions({ input: data(), output: data() });

/**
 * Gives a job its types. Every method of `node.jobs` takes the result in place of a name. Throws `invalid-value` or
 * `invalid-options`.
 *
 * @example
 * const invoice = defineJob('invoice', { input: z.object({ cents: z.number() }), output: z.string() });
 * const resize = defineJob<{ url: string }, number>('resize');
 */
export function defineJob<Input = unknown, Result = unknown, Parsed = Input, Returned = Result>(
  name: string,
  schemas: JobSchemas<Input, Result, Parsed, Returned> = {},
): JobContract<Input, Result, Parsed, Returned> {
  checkName('the name of a job', name, 64);
  checkSchemas(schemaFields.read('defineJob', schemas));
  return { name, input: schemas.input, output: schemas.output };
}

/** Validates a job name or contract, and returns it as a contract. Throws like `defineJob`. */
export function toContract(job: string | JobContract): JobContract {
  if (!isContract(job)) return defineJob(job);
  const { name, input, output } = job;
  return defineJob(name, { ...(input && { input }), ...(output && { output }) });
}

function isContract(job: unknown): job is JobContract {
  return typeof job === 'object' && job !== null;
}
