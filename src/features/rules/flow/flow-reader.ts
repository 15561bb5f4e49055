import type { RuleField, RuleSteps } from '../api.js';
import { delay } from '../steps/delay.js';
import { selectedValue } from '../steps/step-parts.js';
import { type FlowPlan, readStep, type RetryPlan, type StepPlan, type StepWork } from './flow-plan.js';

/** Finds a field of a rule or of a step. */
type FindField = (name: string) => RuleField | undefined;

/** The fields of a rule that `readFlow` reads. */
export function flowFields(steps: RuleSteps): string[] {
  const actions = Object.keys(steps).filter((name) => steps[name]?.role !== 'filter');
  return [...new Set([...actions, ...listFields, 'retry', 'onFailure'])];
}

/** Reads the actions of a rule. */
export function readFlow(steps: RuleSteps, find: FindField): FlowPlan {
  return new FlowReader(steps).read(find);
}

const listFields = ['steps', 'parallel'] as const;
const stepFields = ['name', 'if', 'else', 'forEach', 'select', 'retry', 'onFailure', 'optional'];
const depthMax = 8;
const retriesMax = 20;

class FlowReader {
  readonly #steps: RuleSteps;
  readonly #names: string[] = [];
  /** Results and other names that the next step can use. */
  #visible: readonly string[] = [];
  /** The `retry` of the nearest step or rule that has one. */
  #retry: RetryPlan | undefined;

  constructor(steps: RuleSteps) {
    this.#steps = steps;
  }

  read(find: FindField): FlowPlan {
    const findOwn: FindField = (name) => (Object.hasOwn(this.#steps, name) ? undefined : find(name));
    this.#retry = readRetry(findOwn('retry'));
    const actions: StepPlan[] = [];
    for (const [path, step] of Object.entries(this.#steps)) {
      const field = find(path);
      if (step.role === 'filter' || (field === undefined && step.default === undefined)) continue;
      if (step === delay) {
        field?.refuse('delay as an item of "steps"', 'it beside the actions, which do not wait for it');
      }
      actions.push({ path, work: { kind: 'action', create: readStep(path, step, field) }, retry: this.#retry });
    }
    for (const kind of listFields) {
      const field = findOwn(kind);
      this.#visible = [];
      if (field !== undefined) actions.push({ path: kind, work: { kind, steps: this.#readList(field, kind) } });
    }
    this.#visible = [...this.#names];
    return { actions, onFailure: this.#readFailurePath(findOwn('onFailure'), 'onFailure'), names: this.#names };
  }

  /** Steps that run side by side cannot use each other's results. */
  #readList(field: RuleField, path: string): StepPlan[] {
    if (path.split('.').length > depthMax * 2) {
      field.refuse(`steps that are nested at most ${depthMax} deep`, 'more');
      return [];
    }
    const before = this.#visible;
    const after = new Set(before);
    const steps = field.items('a list of steps').map((item, index) => {
      if (path.endsWith('parallel')) this.#visible = before;
      const step = this.#readItem(item, `${path}.${index + 1}`);
      for (const name of this.#visible) after.add(name);
      return step;
    });
    this.#visible = [...after];
    return steps;
  }

  #readItem(item: RuleField, path: string): StepPlan {
    const kinds = [...new Set([...Object.keys(this.#steps), ...listFields])].filter(
      (name) => !stepFields.includes(name),
    );
    const fields = item.fields('a step: a map with one action, such as to or command', [...stepFields, ...kinds]);
    const find: FindField = (name) => fields.optional(name)?.withVariables(this.#visible);
    const [before, outerRetry] = [this.#visible, this.#retry];
    const items = find('forEach')?.expression('an expression that gives a list');
    if (items !== undefined) this.#visible = [...before, 'item'];
    const condition = find('if')?.condition('a condition, such as value.level < 20');
    const select = find('select')?.value();
    const retry = readRetry(find('retry')) ?? outerRetry;
    const given = kinds.filter((name) => fields.optional(name) !== undefined);
    if (given.length > 1) item.refuse('one action in each step; begin the next step with -', given.join(' and '));
    this.#retry = retry;
    const work = this.#readWork(given[0] ?? '', find, path);
    this.#retry = outerRetry;
    if (work === computeValue && item.isMap && (select === undefined || find('name') === undefined)) {
      item.refuse(`a step with one of ${kinds.join(', ')}, or with name and select`, 'none of them');
    }
    const otherwise = this.#readElse(find, path);
    const onFailure = this.#readFailurePath(find('onFailure'), `${path}.onFailure`);
    if (items !== undefined) this.#visible = before;
    const isOptional = find('optional')?.choice(['true', 'false']) === 'true';
    return {
      path,
      work,
      name: this.#readName(find('name')),
      condition,
      otherwise,
      items,
      select,
      retry,
      onFailure,
      isOptional,
    };
  }

  #readWork(kind: string, find: FindField, path: string): StepWork {
    const [field, step] = [find(kind), this.#steps[kind]];
    if (field === undefined) return computeValue;
    if (step !== undefined) return { kind: step.role ?? 'action', create: readStep(kind, step, field) };
    return { kind: kind === 'parallel' ? kind : 'steps', steps: this.#readList(field, `${path}.${kind}`) };
  }

  #readElse(find: FindField, path: string): StepPlan[] | undefined {
    const field = find('else');
    if (field === undefined) return undefined;
    if (find('if') === undefined) field.refuse('"if" in the same step as "else"', 'none');
    return this.#readList(field, `${path}.else`);
  }

  #readFailurePath(field: RuleField | undefined, path: string): StepPlan[] | undefined {
    if (field === undefined) return undefined;
    const before = this.#visible;
    this.#visible = [...before, 'error'];
    const steps = this.#readList(field, path);
    this.#visible = before;
    return steps;
  }

  #readName(field: RuleField | undefined): string | undefined {
    const name = field?.literal('the name of the step') ?? '';
    if (field === undefined || name === '') return undefined;
    if (!field.isFreeName(name) || [...this.#names, 'error', 'item'].includes(name)) {
      field.refuse('a name of letters, digits and _ that expressions do not have yet', JSON.stringify(name));
      return undefined;
    }
    this.#names.push(name);
    this.#visible = [...this.#visible, name];
    return name;
  }
}

/** A step with only `name` and `select`. */
const computeValue: StepWork = {
  kind: 'action',
  create: (context) => ({
    kind: 'select',
    handle: (message, output) => output({ ...message, value: selectedValue(context, message) }),
  }),
};

function readRetry(field: RuleField | undefined): RetryPlan | undefined {
  if (field === undefined) return undefined;
  const fields = field.isMap ? field.fields('a map with times and wait', ['times', 'wait']) : undefined;
  const count = fields?.required('times') ?? field;
  const what = `a number of retries from 0 to ${retriesMax}`;
  const text = count.literal(what);
  if (!/^\d*$/.test(text) || Number(text) > retriesMax) count.refuse(what, text);
  const waitMs = fields?.optional('wait')?.duration('the time before the first retry, such as 1s') ?? 1000;
  if (waitMs > 60_000) fields?.optional('wait')?.refuse('a wait of at most 1m', 'more');
  return { times: Number(text), waitMs };
}
