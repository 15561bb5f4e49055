/**
 * The entry point of the Jinja interpreter. Home Assistant devices announce templates such as
 * `{{ value_json.temperature }}`, which extract a value from a payload or build the payload of a command. Work is
 * counted in steps, and limited by a budget, so that no template can block the node.
 */
import { BoundedMap } from '../../../../base/collections/bounded-map.ts';
import { readStatements } from './jinja/statements.ts';
import { splitTemplate } from './jinja/tokens.ts';
import { failure, Run, toText, unsupported } from './jinja/values.ts';

/** The variables and limits with which a template is evaluated. */
export interface TemplateInput {
  /** The payload as a string, or the input of a command. */
  readonly value: unknown;
  /** The variable `value_json`. */
  readonly json?: unknown;
  /** Additional variables, such as `position`. */
  readonly more?: Readonly<Record<string, unknown>> | undefined;
  readonly nowMs?: number;
  /** The step budget that all templates of one message share. */
  readonly budget?: { steps: number };
}

/** A compiled template. A single output keeps its type. Throws `protocol` if it fails, or exceeds its step budget. */
export type ValueTemplate = (input: TemplateInput) => unknown;

/** Step budget of one evaluation: a few milliseconds of work, or ten passes over the largest payload. */
const stepsMax = 50_000;
/** Max characters of a template. Together with `tokensMax` and the parser's depth limit, it keeps the stack small. */
const lengthMax = 4000;
const tokensMax = 1500;

/** The cost of creating an error, in steps. */
const failureSteps = 200;
/** The error for an exhausted budget. It is created once, because thousands of templates may read one message. */
const budgetExhausted = failure('other templates have used all steps of this message');

/** Cache of compiled templates. The devices of one manufacturer send the same few. */
const templates = new BoundedMap<string, ValueTemplate>(1024);

/**
 * Compiles a Jinja template of a discovery message. Templates are untrusted, so they can access only their input.
 * Throws `protocol` for unsupported syntax.
 */
export function compileTemplate(text: string): ValueTemplate {
  const template = templates.get(text) ?? compile(text);
  templates.set(text, template);
  return template;
}

function compile(text: string): ValueTemplate {
  if (text.length > lengthMax) throw unsupported(`more than ${lengthMax} characters`);
  if (text.split(/\w+|\S/).length > tokensMax) throw unsupported(`more than ${tokensMax} words and signs`);
  const body = readStatements(splitTemplate(text));
  return ({ value, json, more = {}, nowMs = 0, budget = { steps: stepsMax } }) => {
    if (budget.steps <= 0) throw budgetExhausted;
    const steps = Math.min(stepsMax, budget.steps);
    const run = new Run(new Map(Object.entries(more)).set('value', value).set('value_json', json), nowMs, steps);
    const output: unknown[] = [];
    try {
      body(run, output);
      // A missing value in the output means that the message lacks a field that the template reads, so it is meant for
      // other entities. Return nothing then, because an incomplete string would overwrite a good value. Values omitted
      // by an `if` without `else` (`omittedCount`) do not count.
      const isIncomplete = output.filter((item) => item === undefined).length > run.omittedCount;
      return json !== undefined && isIncomplete ? undefined : toResult(run, output);
    } catch (error) {
      budget.steps -= failureSteps;
      throw error;
    } finally {
      budget.steps -= steps - Math.max(0, run.stepsLeft);
    }
  };
}

function toResult(run: Run, output: readonly unknown[]): unknown {
  // A namespace can be changed after it was printed, so objects are charged again.
  for (const item of output) if (typeof item === 'object') run.chargeFor(item);
  const items = output.filter((item) => typeof item !== 'string' || item.trim() !== '');
  return items.length === 1 ? items[0] : output.map(toText).join('').trim();
}
