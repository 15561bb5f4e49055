/**
 * Parses the actions of a rule from its YAML into a `FlowPlan`. An action, such as `to` or `http`, is either a field of
 * the rule itself or an item of a list: `steps` runs its items in order, and `parallel` runs them concurrently. An item
 * can have modifiers such as `if` and `retry`, and can contain further lists.
 *
 * `RuleSteps` holds the step types by field name. It has the built-in types and the custom ones of the application.
 */
import { findSpelling } from '../../../config/similar-names.ts';
import type { Retry } from '../../../base/time/backoff.ts';
import type { Sliced } from '../../../base/time/slices.ts';
import type { RuleStep, RuleSteps } from '../api.ts';
import type { FileField } from '../fields/file-field.ts';
import { findRepeatable } from '../failures/repeatable-failures.ts';
import { describe } from '../fields/yaml-nodes.ts';
import { escalationFields, retriesField, retryFields, stepFields, timesFields } from '../options.ts';
import { builtInSteps } from '../steps/built-in-steps.ts';
import { call } from '../steps/call.ts';
import { command } from '../steps/command.ts';
import { delay } from '../steps/delay.ts';
import { http } from '../steps/http.ts';
import { toHash } from '../steps/notify-steps.ts';
import { selectedValue } from '../steps/step-parts.ts';
import { to } from '../steps/to.ts';
import { type FlowPlan, readStep, type StepPlan, type StepWork } from './flow-plan.ts';
import { waitOfStep } from './flow-waits.ts';

/** Finds a field of a rule or of a step. */
type FindField = (name: string) => FileField | undefined;

/** Returns the names of the rule fields that `readFlow` reads. */
export function flowFields(steps: RuleSteps): string[] {
  const actions = Object.keys(steps).filter((name) => steps[name]?.role !== 'filter');
  return [...new Set([...actions, ...listFields, 'escalate', 'retry', 'onFailure'])];
}

/** Parses the actions of a rule. The generator yields after each step. */
export function readFlow(steps: RuleSteps, find: FindField): Sliced<FlowPlan> {
  return new FlowReader(steps).read(find);
}

const listFields = ['steps', 'parallel'] as const;
/** Fields that any step may have besides its action. */
const modifierNames = ['name', 'if', 'else', 'forEach', 'select', 'retry', 'onFailure', 'optional'];
const depthMax = 8;
const escalationsMax = 10;

/** Recursive parser for the steps of one rule. It tracks the variables and the retry policy that are in scope. */
class FlowReader {
  readonly #stepTypes: RuleSteps;
  /** Names of all named steps so far. They are unique within a rule. */
  readonly #stepNames: string[] = [];
  /** Variables in scope for the next step: the results of named steps, `item` and `error`. */
  #variablesInScope: readonly string[] = [];
  /** The `retry` of the nearest enclosing step, or else of the rule. */
  #retry: Retry | undefined;
  #hasCustomStep = false;

  constructor(steps: RuleSteps) {
    this.#stepTypes = steps;
  }

  *read(find: FindField): Sliced<FlowPlan> {
    // If the application has a custom step type with the name of a built-in field, such as `retry`, the field belongs
    // to that custom step.
    const findBuiltInField: FindField = (name) => (Object.hasOwn(this.#stepTypes, name) ? undefined : find(name));
    this.#retry = readRetry(findBuiltInField('retry'));
    const actions: StepPlan[] = [];
    for (const [path, step] of Object.entries(this.#stepTypes)) {
      const field = find(path);
      // Filters are not actions. A step type with a default also runs in a rule that does not mention it.
      if (step.role === 'filter' || (field === undefined && step.default === undefined)) continue;
      if (step === delay) {
        field?.refuse('delay as an item of "steps"', 'it beside the actions, which do not wait for it');
      }
      actions.push({
        path,
        work: { kind: 'action', create: readStep(path, step, field), ...this.#classifyStep(step) },
        mark: toMark(path, field),
        retry: this.#retry,
      });
    }
    for (const kind of listFields) {
      const field = findBuiltInField(kind);
      this.#variablesInScope = [];
      if (field === undefined) continue;
      actions.push({ path: kind, work: { kind, steps: yield* this.#readList(field, kind) } });
    }
    const escalateMs = yield* this.#readEscalations(
      findBuiltInField('escalate'),
      find('alarm') !== undefined && !Object.hasOwn(this.#stepTypes, 'alarm'),
      actions,
    );
    this.#variablesInScope = [...this.#stepNames];
    const onFailure = yield* this.#readFailurePath(findBuiltInField('onFailure'), 'onFailure');
    return { actions, onFailure, names: this.#stepNames, escalateMs, hasCustomStep: this.#hasCustomStep };
  }

  /** Appends the items of `escalate` to `actions`, and returns their delays. */
  *#readEscalations(field: FileField | undefined, hasAlarm: boolean, actions: StepPlan[]): Sliced<number[]> {
    const items = field?.items('a list of steps with times') ?? [];
    if (!hasAlarm) field?.refuse('escalate together with alarm', 'it alone');
    if (items.length > escalationsMax) field?.refuse(`at most ${escalationsMax} steps`, String(items.length));
    const timesMs: number[] = [];
    for (const item of items.slice(0, escalationsMax)) {
      const fields = item.open(escalationFields, ['after', ...modifierNames, ...this.#actionNames]);
      const [afterMs, after] = [fields.get('after'), fields.optional('after')];
      if (afterMs <= (timesMs.at(-1) ?? 0)) {
        after?.refuse('a later time than in the step before; each counts from the raise', describe(after.node));
      }
      // Escalation levels start at 1, so the level is the new length of the list.
      const escalation = timesMs.push(afterMs);
      this.#variablesInScope = [];
      actions.push({ ...(yield* this.#readItem(item, `escalate.${escalation}`, ['after'])), escalation });
    }
    return timesMs;
  }

  /** The field names that can be the action of a step. */
  get #actionNames(): readonly string[] {
    return [...new Set([...Object.keys(this.#stepTypes), ...listFields])].filter(
      (name) => !modifierNames.includes(name),
    );
  }

  /** Returns how long a step of this type waits, and what kind of step it is. Also sets `#hasCustomStep`. */
  #classifyStep(step: RuleStep): Omit<Extract<StepWork, { create: unknown }>, 'kind' | 'create'> {
    const isOfProgram = !Object.values(builtInSteps).includes(step);
    this.#hasCustomStep ||= isOfProgram;
    return {
      wait: waitOfStep(step),
      isCustom: isOfProgram,
      causesCommand: step === command || step === to,
      isCommand: step === command,
      sendsId: step === http || step === call,
      isRepeatable: findRepeatable(step),
    };
  }

  /** Parses a list of steps. In a `parallel` list, the steps cannot use each other's results. */
  *#readList(field: FileField, path: string): Sliced<StepPlan[]> {
    // Each level of nesting adds two parts to the path, such as `steps.2`.
    if (path.split('.').length > depthMax * 2) {
      field.refuse(`steps that are nested at most ${depthMax} deep`, 'more');
      return [];
    }
    const before = this.#variablesInScope;
    const variablesAfterList = new Set(before);
    const steps: StepPlan[] = [];
    for (const item of field.items('a list of steps')) {
      if (path.endsWith('parallel')) this.#variablesInScope = before;
      steps.push(yield* this.#readItem(item, `${path}.${steps.length + 1}`));
      for (const name of this.#variablesInScope) variablesAfterList.add(name);
      yield;
    }
    this.#variablesInScope = [...variablesAfterList];
    return steps;
  }

  /** Parses one step. `callerFields` names additional fields of the item, which the caller reads itself. */
  *#readItem(item: FileField, path: string, callerFields: readonly string[] = []): Sliced<StepPlan> {
    const kinds = this.#actionNames.filter((name) => !callerFields.includes(name));
    const fields = item
      .open(stepFields, [...callerFields, ...modifierNames, ...kinds])
      .map((field) => field.withVariables(this.#variablesInScope));
    const find = fields.optional;
    const [outerVariables, outerRetry] = [this.#variablesInScope, this.#retry];
    const items = fields.get('forEach');
    if (items !== undefined) this.#variablesInScope = [...outerVariables, 'item'];
    const condition = fields.get('if');
    const select = fields.get('select');
    const retry = readRetry(find('retry')) ?? outerRetry;
    const presentActions = kinds.filter((name) => find(name) !== undefined);
    if (presentActions.length > 1) {
      item.refuse('one action in each step; begin the next step with -', presentActions.join(' and '));
    }
    this.#retry = retry;
    const work = yield* this.#readWork(presentActions[0] ?? '', find, path);
    this.#retry = outerRetry;
    if (work === selectOnlyWork && item.isMap && (select === undefined || find('name') === undefined)) {
      item.refuse(`a step with one of ${kinds.join(', ')}, or with name and select`, 'none of them');
    }
    const otherwise = yield* this.#readElse(find, path);
    const onFailure = yield* this.#readFailurePath(find('onFailure'), `${path}.onFailure`);
    if (items !== undefined) this.#variablesInScope = outerVariables;
    const isOptional = fields.get('optional');
    return {
      path,
      work,
      mark: 'steps' in work || work === selectOnlyWork ? undefined : toMark(path, find(presentActions[0] ?? '')),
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

  *#readWork(kind: string, find: FindField, path: string): Sliced<StepWork> {
    const [field, step] = [find(kind), this.#stepTypes[kind]];
    if (field === undefined) return selectOnlyWork;
    if (step !== undefined) {
      return { kind: step.role ?? 'action', create: readStep(kind, step, field), ...this.#classifyStep(step) };
    }
    return { kind: kind === 'parallel' ? kind : 'steps', steps: yield* this.#readList(field, `${path}.${kind}`) };
  }

  *#readElse(find: FindField, path: string): Sliced<StepPlan[] | undefined> {
    const field = find('else');
    if (field === undefined) return undefined;
    if (find('if') === undefined) field.refuse('"if" in the same step as "else"', 'none');
    return yield* this.#readList(field, `${path}.else`);
  }

  *#readFailurePath(field: FileField | undefined, path: string): Sliced<StepPlan[] | undefined> {
    if (field === undefined) return undefined;
    const before = this.#variablesInScope;
    this.#variablesInScope = [...before, 'error'];
    const steps = yield* this.#readList(field, path);
    this.#variablesInScope = before;
    return steps;
  }

  #readName(field: FileField | undefined): string | undefined {
    const name = field?.read(stepFields.shape.name) ?? '';
    if (field === undefined || name === '' || !field.reserveName(this.#stepNames.length)) return undefined;
    if (!field.isFreeName(name) || [...this.#stepNames, 'error', 'item'].includes(name)) {
      field.refuse('a name of letters, digits and _ that expressions do not have yet', JSON.stringify(name));
      return undefined;
    }
    this.#stepNames.push(name);
    this.#variablesInScope = [...this.#variablesInScope, name];
    return name;
  }
}

/** The work of a step that has only `name` and `select`. */
const selectOnlyWork: StepWork = {
  kind: 'action',
  wait: 'none',
  create: (context) => ({
    kind: 'select',
    handle: (message, output) => output({ ...message, value: selectedValue(context, message) }),
  }),
};

function toMark(path: string, field: FileField | undefined): string {
  return `${path} ${toHash(String(field?.node))}`;
}

/** Reads `retry`, which has three forms: a number of retries, `{ times, wait }`, or `{ attempts, backoffMs, ... }`. */
function readRetry(field: FileField | undefined): Retry | undefined {
  if (field === undefined) return undefined;
  const defaults = { backoffMs: 1000, backoffMaxMs: 60_000 };
  if (!field.isMap) return { ...defaults, attempts: field.read(retriesField) + 1 };
  const names = field.entries('a map').map(([name]) => name);
  const has = (name: string): boolean => findSpelling(name, names) !== undefined;
  if (has('times') || (has('wait') && !has('attempts'))) {
    const { times, wait } = field.read(timesFields);
    return { ...defaults, attempts: times + 1, backoffMs: wait };
  }
  const fields = field.open(retryFields);
  const retry = fields.all();
  // The default maximum must not shorten a backoff that the rule sets explicitly.
  const backoffMaxMs = Math.max(retry.backoffMs, retry.backoffMaxMs);
  return fields.optional('backoffMaxMs') === undefined ? { ...retry, backoffMaxMs } : retry;
}
