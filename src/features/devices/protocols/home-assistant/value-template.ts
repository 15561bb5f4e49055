import { BoundedMap } from '../../../../base/collections/bounded-map.js';
import { readStatements } from './jinja/statements.js';
import { splitTemplate } from './jinja/tokens.js';
import { failure, Run, toText, unsupported } from './jinja/values.js';

/** What a template reads. */
export interface TemplateInput {
  /** The payload as a text, or the input of a command. */
  readonly value: unknown;
  /** `value_json`. */
  readonly json?: unknown;
  /** Further names, such as `position`. */
  readonly more?: Readonly<Record<string, unknown>> | undefined;
  readonly nowMs?: number;
  /** The steps that all templates of one message share. */
  readonly budget?: { steps: number };
}

/** Computes a value. A single output keeps its type. Throws `protocol` if it fails, or needs too many steps. */
export type ValueTemplate = (input: TemplateInput) => unknown;

/** Some milliseconds of work, or ten readings of the largest payload. */
const stepsMax = 50_000;
/** With the limit of the parser, these keep the stack small. */
const lengthMax = 4000;
const wordsMax = 1500;

/** To make an error takes as long as this many steps. */
const failureSteps = 200;
/** It is made once, because thousands of templates may read one message. */
const usedUp = failure('other templates have used all steps of this message');

/** The devices of one maker send the same few templates. */
const templates = new BoundedMap<string, ValueTemplate>(1024);

/** Compiles the Jinja of a discovery message. Devices send it, so it reaches only its input. Throws `protocol` for what it does not know. */
export function compileTemplate(text: string): ValueTemplate {
  const template = templates.get(text) ?? compile(text);
  templates.set(text, template);
  return template;
}

function compile(text: string): ValueTemplate {
  if (text.length > lengthMax) throw unsupported(`more than ${lengthMax} characters`);
  if (text.split(/\w+|\S/).length > wordsMax) throw unsupported(`more than ${wordsMax} words and signs`);
  const body = readStatements(splitTemplate(text));
  return ({ value, json, more = {}, nowMs = 0, budget = { steps: stepsMax } }) => {
    if (budget.steps <= 0) throw usedUp;
    const steps = Math.min(stepsMax, budget.steps);
    const run = new Run(new Map(Object.entries(more)).set('value', value).set('value_json', json), nowMs, steps);
    const output: unknown[] = [];
    try {
      body(run, output);
      // A message without the fields of a template is meant for other entities. A text with holes would replace a good value.
      const hasHoles = output.filter((piece) => piece === undefined).length > run.leftOut;
      return json !== undefined && hasHoles ? undefined : toResult(run, output);
    } catch (error) {
      budget.steps -= failureSteps;
      throw error;
    } finally {
      budget.steps -= steps - Math.max(0, run.stepsLeft);
    }
  };
}

function toResult(run: Run, output: readonly unknown[]): unknown {
  // A namespace can be changed after it was printed, so objects are weighed again.
  for (const piece of output) if (typeof piece === 'object') run.weigh(piece);
  const pieces = output.filter((piece) => typeof piece !== 'string' || piece.trim() !== '');
  return pieces.length === 1 ? pieces[0] : output.map(toText).join('').trim();
}
