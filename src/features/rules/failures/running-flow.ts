import { type ClusterError, withoutCode } from '../../../base/errors.ts';
import type { RuleMessage, RuleNode } from '../api.ts';
import { canCauseCommand, type FlowPlan, listSteps, type StepPlan } from '../flow/flow-plan.ts';
import { withOutdated } from '../outdated-messages.ts';
import { OutputTracker } from '../output-tracker.ts';
import { createTracker, type RuleParts } from '../rule-parts.ts';
import type { CompiledRule } from '../rule-reader.ts';
import { isQueued } from '../steps/step-parts.ts';
import { type ActionFailure, ActionRun } from './action-run.ts';
import { type DeadLetter, type ExplainedLetter, type Notice, toStoredEvent } from './dead-letter.ts';
import type { DeadLetterWriter } from './dead-letter-writer.ts';
import { type DefaultRetries, Permits, type RetriedStep } from './default-retries.ts';
import type { FlowFailures, RunSteps } from './flow-failures.ts';
import { findStepPositions, isCommand, type StepPosition } from './step-positions.ts';

export interface RunningFlowDeps {
  readonly rule: CompiledRule;
  readonly parts: RuleParts;
  readonly retries: DefaultRetries;
  readonly writer: DeadLetterWriter;
}

/** The `FlowFailures` of a rule that runs on a node. */
export class RunningFlow implements FlowFailures {
  readonly #deps: RunningFlowDeps;
  #plan: FlowPlan = { actions: [], onFailure: undefined, names: [], escalateMs: [], hasCustomStep: false };
  #positions: ReadonlyMap<string, StepPosition> = new Map();
  #isUrgent = false;
  /** What a dead letter can name as its `action`, by path. */
  readonly #actions = new Map<string, { readonly plan: StepPlan; readonly run: RunSteps }>();
  /** The marks of the steps with default retries. */
  readonly #marks = new Set<string>();
  /** The occurrences of each word in the text of the rule. The first replay counts them. */
  #words: ReadonlyMap<string, readonly string[]> | undefined;

  constructor(deps: RunningFlowDeps) {
    this.#deps = deps;
  }

  prepare(plan: FlowPlan): void {
    this.#plan = plan;
    this.#positions = findStepPositions(plan);
    this.#isUrgent = this.#deps.rule.plan.alarm !== undefined || plan.actions.some(canCauseCommand);
  }

  has(mark: string): boolean {
    return this.#marks.has(mark);
  }

  withRetries({ work, path, mark = path }: StepPlan, node: RuleNode): RuleNode {
    if ('steps' in work || work.isRepeatable === undefined) return node;
    const step: RetriedStep = {
      path,
      mark,
      isRepeatable: work.isRepeatable,
      isUrgent: this.#positions.get(path)?.isUrgent === true,
      isInUrgentRule: this.#isUrgent,
      permits: new Permits(),
    };
    const { retries } = this.#deps;
    this.#marks.add(mark);
    return {
      kind: node.kind,
      handle: (message, output) => retries.run(step, message, () => node.handle(message, output)),
    };
  }

  addAction(plan: StepPlan, run: RunSteps): (message: RuleMessage) => Promise<void> | undefined {
    const { work, path } = plan;
    this.#actions.set(path, { plan, run });
    // A plain `to` is the most common action, and needs no `ActionRun`: `failed` writes its letter.
    if (!('steps' in work) && work.wait === 'none' && !path.includes('.') && this.#plan.onFailure === undefined) {
      return (message) => {
        const running = run(message);
        return running instanceof Promise ? running.then(ignore) : undefined;
      };
    }
    // The attempts and the replays of a request must all have the same id, also for a plain event.
    const needsId = listSteps(plan).some((step) => 'create' in step.work && step.work.sendsId === true);
    const { services } = this.#deps.parts.deps;
    return (original) => {
      const action = new ActionRun();
      const message = action.attach(original, needsId && original.id === undefined ? services?.createId() : undefined);
      const running = run(message);
      return running instanceof Promise
        ? this.#await(path, message, action, running)
        : this.#end(path, message, action);
    };
  }

  failed(plan: StepPlan, message: RuleMessage, error: ClusterError): void {
    const { isOptional = false, isFollowed = false } = this.#positions.get(plan.path) ?? {};
    const action = ActionRun.find(message);
    // The output of the step is on its way, but the steps after it are skipped.
    if (isQueued(error)) action?.complete(plan, message);
    if (isOptional || (isQueued(error) && !isFollowed)) return;
    const failure: ActionFailure = {
      step: plan.name ?? plan.path,
      reason: withoutCode(error.message),
      isCommand: isCommand(plan),
      isCancelled: error.code === 'cancelled',
    };
    if (action === undefined) this.#keep(plan.path, message, failure, []);
    else action.failure ??= failure;
  }

  reportReplayFailure(error: ClusterError): void {
    this.#deps.parts.monitor.report(error);
  }

  keepNotice(step: string, event: RuleMessage, notice: Notice, reason: string): void {
    const { parts, writer } = this.#deps;
    const letter = { ...this.#toLetter(step, event, []), notice };
    writer.keep({ letter, step, reason }, createTracker(parts));
  }

  mayCommand({ action, done = [], notice }: DeadLetter): boolean {
    const plan = notice === undefined ? this.#actions.get(action)?.plan : undefined;
    const steps = plan === undefined ? [] : [plan, ...(this.#plan.onFailure ?? [])].flatMap(listSteps);
    const isSkipped = ({ mark = '', name }: StepPlan): boolean =>
      done.includes(mark) && (name === undefined || !this.#isResultUsed(name));
    return steps.some((step) => isCommand(step) && !isSkipped(step));
  }

  async replay(letter: DeadLetter, event: RuleMessage, sendsCommands: boolean): Promise<ExplainedLetter | undefined> {
    const { action: path, done = [] } = letter;
    const run = this.#actions.get(path)?.run;
    if (run === undefined) return { letter, step: path, reason: `the rule no longer has the action ${path}` };
    const action = new ActionRun({ done, isResultUsed: (name) => this.#isResultUsed(name) });
    const variables = { ...event.variables, ...Object.fromEntries(this.#plan.names.map((name) => [name, null])) };
    const message = { ...(sendsCommands ? event : withOutdated(event, true)), variables };
    await run(action.attach(message, undefined));
    action.end();
    const { failure } = action;
    return failure && { letter: { ...letter, done: action.done }, step: failure.step, reason: failure.reason };
  }

  /** A name that the rule mentions only once is read by no expression. */
  #isResultUsed(name: string): boolean {
    this.#words ??= Map.groupBy(this.#deps.rule.text.split(/\W+/), (word) => word);
    return (this.#words.get(name)?.length ?? 0) > 1;
  }

  #await(path: string, message: RuleMessage, action: ActionRun, running: Promise<unknown>): Promise<void> | undefined {
    const ended = running.then(() => this.#end(path, message, action));
    if (action.isDetached) return undefined;
    return new Promise((resolve) => {
      action.releaseSlot = resolve;
      void ended.then(resolve);
    });
  }

  #end(path: string, message: RuleMessage, action: ActionRun): undefined {
    const { failure, isDetached } = action;
    // When a rule stops, the next owner of a stored event runs its actions again. Nobody does that for a plain event
    // that waited for a retry.
    const isOrphan = isDetached && OutputTracker.find(message) === undefined;
    if (failure !== undefined && (!failure.isCancelled || isOrphan)) this.#keep(path, message, failure, action.done);
    action.end();
  }

  #keep(path: string, message: RuleMessage, failure: ActionFailure, done: readonly string[]): void {
    const { step, reason } = failure;
    const letter = this.#toLetter(path, message, done);
    this.#deps.writer.keep({ letter, step, reason }, OutputTracker.find(message), failure.isCommand);
  }

  #toLetter(action: string, message: RuleMessage, done: readonly string[]): DeadLetter {
    const failedMs = Math.floor(this.#deps.parts.deps.clock.wallMs());
    return { action, failedMs, event: toStoredEvent(message, this.#plan.names), ...(done.length > 0 && { done }) };
  }
}

function ignore(): void {
  // The outcome of an action is not passed on.
}
