import { findCommentsEnd } from '../../config/yaml-comments.js';
import { countPatterns, patternsAdvice, patternsMax, weighPatterns } from '../../cluster/access/pattern-size.js';
import { expectedOf } from '../../config/faults.js';
import { ClusterError } from '../../base/errors.js';
import { joinSteps, type Sliced } from '../../base/time/slices.js';
import { countPatternSegments, measurePattern, parsePattern, type TopicPattern } from '../../base/topic.js';
import type { RuleContext, RuleFunctions, RuleMessage, RuleStep, RuleSteps, RuleValue } from './api.js';
import { type CaptureReader, createCaptureReader } from './rule-captures.js';
import { type ExplainCondition, explainCondition } from './check/explain-condition.js';
import type { FindModel } from './check/model-check.js';
import { findRuleDoubts } from './check/rule-doubts.js';
import { findTotalDoubts } from './totals/total-doubts.js';
import { type CreateNode, type FlowPlan, readStep, type StepPlan } from './flow/flow-plan.js';
import { flowFields, readFlow } from './flow/flow-reader.js';
import { buildFlow, type OnFailure, type RunActions } from './flow/flow-runner.js';
import { outlastsOutputs, waitOfStep } from './flow/flow-waits.js';
import { meterFilter, meterFlow } from './flow/metered-steps.js';
import { Budget } from '../../expression/budget.js';
import { WorkMeter } from '../../expression/work-meter.js';
import { sliceFlow } from './scheduling/sliced-steps.js';
import type { RuleScheduler } from './scheduling/rule-scheduler.js';
import { builtInNames, ExpressionCompiler, type ExpressionScope } from '../../expression/expression-compiler.js';
import type { PlacedText, ReportFault, WallClock } from '../../expression/api.js';
import { PlanReader, type RuleMap, type RuleMemory, stateFields } from './fields/plan-reader.js';
import { alarmTopic, stateKeyOf } from './state/alarm-topic.js';
import { to } from './steps/to.js';
import type { FileField } from './fields/file-field.js';
import { LaterExpressions } from './fields/later-expressions.js';
import { readTotal } from './fields/read-total.js';
import type { TotalPlan } from './machine/rule-plan.js';
import { RuleWeight } from './fields/rule-weight.js';
import { type FactsPlan, FactsReader } from './facts/read-facts.js';
import { ruleFields } from './options.js';
import { tenantSegmentsMax } from '../../base/limits.js';
import { toClusterName } from '../../base/tenant-names.js';

/** A rule that has been read and checked completely. */
export interface CompiledRule extends RuleMemory {
  readonly name: string;
  readonly file: string;
  /** The patterns of its events. A rule with `at` or `total` makes its own events, and has none. */
  readonly from: readonly string[];
  readonly total: TotalPlan | undefined;
  readonly placement: RulePlacement;
  readonly capturesOf: CaptureReader;
  readonly facts: FactsPlan;
  /** The key of what the rule publishes. */
  readonly key: RuleValue<string> | undefined;
  /** The filters that `plan` does not have: `everyMs` without `each`, and those of the program. */
  readonly filters: readonly CreateNode[];
  /** True if a filter or an action can still have work when all that the actions sent at once is kept. */
  readonly mayWait: boolean;
  /** Only the rule of a tenant has one. */
  readonly budget: Budget | undefined;
  /** Only a rule of the operator has one. */
  readonly meter: WorkMeter | undefined;
  /** Makes all actions, with their conditions, retries and failure paths. */
  buildActions(context: RuleContext, fail: OnFailure, scheduler?: RuleScheduler): RunActions;
  /** An estimate of what it takes. */
  readonly heapBytes: number;
  /** The YAML of this rule. */
  readonly text: string;
  readonly explainWhere: ExplainCondition;
  /** What runs, but will hardly do what its author means. Each line names the rule. */
  findDoubts(): readonly string[];
}

/** `one`: all events of the rule go to one node. `spread`: the key of an event decides which node gets it. */
export type RulePlacement = 'one' | 'spread';

/** What reading the rules of one file needs. */
export interface RuleReaderDeps {
  readonly findModel: FindModel | undefined;
  readonly file: string;
  readonly report: ReportFault;
  readonly clock: WallClock;
  readonly steps: RuleSteps;
  readonly functions: RuleFunctions;
  /** The names of all rules so far, with their files. */
  readonly names: Map<string, string>;
  readonly warn?: ((doubt: string) => void) | undefined;
  /** The rules get the names that they have in the cluster for this tenant. */
  readonly tenant?: string | undefined;
  readonly expressionStepsMax?: number | undefined;
}

const stepsPerSlice = 25;
/** The heap of a rule without its expressions and names: a fixed part, and its tree of YAML. */
const baseBytes = 10_000;
const bytesPerCharacter = 50;
/** A rule subscribes in a group, for which each pattern has a row of its own. */
const bytesPerRow = 1000;

/** Reads the rules of one file. */
export class RuleReader {
  /** Fields that every rule can have. All others are steps. */
  static readonly commonFields: readonly string[] = ['name', 'from', 'key', 'select', 'placement'];
  readonly #deps: RuleReaderDeps;
  readonly #filters: readonly NamedStep[];

  constructor(deps: RuleReaderDeps) {
    this.#deps = deps;
    const steps = Object.entries(deps.steps).map(([name, step]) => ({ name, step }));
    this.#filters = steps.filter(({ step }) => step.role === 'filter');
  }

  /** Reports all faults of a rule. The result is of use only if there were none. */
  *read(rule: FileField, otherFields: readonly string[] = []): Sliced<CompiledRule | undefined> {
    const { file, steps } = this.#deps;
    const known = [
      'name',
      'from',
      ...namesOf(this.#filters),
      'key',
      'select',
      ...flowFields(this.#deps.steps),
      'placement',
      ...stateFields,
      ...otherFields,
    ];
    const given = rule.open(ruleFields, known);
    if (!rule.isMap) return undefined;
    const name = this.#readName(given.required('name'));
    const later = new LaterExpressions();
    const weight = new RuleWeight(rule.scope.secrets.heap, (expected, found) => rule.refuse(expected, found));
    const offered = new FactsReader();
    const source = this.#readSource(rule, given, weight, { later, offered });
    if (source === undefined) return undefined;
    const { from, total, patterns } = source;
    const scope = { expressions: source.expressions, patterns: source.written, weight };
    // A step of the program wins over a newer field of the same name.
    const planned = given.map((one, of) =>
      stateFields.includes(of) && Object.hasOwn(steps, of) ? undefined : one.with(scope),
    );
    const reader = new PlanReader(planned, scope.expressions, later);
    const fields = given.map((one) => one.with({ ...scope, expressions: reader.outputExpressions }));
    const [find, field] = [planned.optional, fields.optional];
    const hasEach = (find('each') ?? total) !== undefined;
    const key = toText(fields.get('key'));
    const unplanned = this.#filters.filter((one) => one.name !== 'where' && (one.name !== 'everyMs' || !hasEach));
    const filters = readSteps(unplanned, field);
    const flow = yield* joinSteps(readFlow(steps, field), stepsPerSlice);
    const actions =
      find('alarm') !== undefined && find('to') === undefined ? [publishAlarm(name), ...flow.actions] : flow.actions;
    if (actions.length === 0) rule.refuse('an action, such as "to", "command" or "steps"', 'none');
    const { budget, meter } = scope.expressions;
    const running = budget === undefined ? { ...flow, actions } : meterFlow({ ...flow, actions }, budget);
    if (!weight.add(baseBytes + bytesPerCharacter * textOf(rule).length + later.heapBytes)) return undefined;
    yield* later.finish();
    const hasProgramFilter = usesProgramFilter(unplanned, field);
    const memory = reader.finish(name, mayReadValue(flow, hasProgramFilter), flow.escalateMs);
    const read = { node: rule.node, patterns, plan: memory.plan, hasKeys: hasKeys(memory) };
    return {
      ...memory,
      name,
      file,
      from,
      total,
      placement: fields.get('placement'),
      key: key ?? usualKeyOf(hasEach),
      filters: budget === undefined ? filters : filters.map((create) => meterFilter(create, budget)),
      budget,
      meter,
      mayWait: outlastsOutputs(flow) || hasProgramFilter,
      capturesOf: createCaptureReader(patterns),
      facts: offered.finish(patterns, flow.names, this.#deps.report),
      buildActions: (context, fail, scheduler) =>
        buildFlow(scheduler && meter ? sliceFlow(running, scheduler, meter) : running, context, fail),
      heapBytes: weight.bytes,
      text: textOf(rule),
      explainWhere: explainCondition(find('where')?.node, reader.eventExpressions),
      findDoubts: () => [
        ...findRuleDoubts({ ...read, expressions: reader.outputExpressions, findModel: this.#deps.findModel }),
        ...findTotalDoubts(name, total),
      ],
    };
  }

  /** Where the events come from, and the names that this gives to expressions. `undefined` if the patterns are too large. */
  #readSource(rule: FileField, given: RuleMap, weight: RuleWeight, parts: Pick<ExpressionScope, 'later' | 'offered'>) {
    const { steps } = this.#deps;
    const isTimed = given.optional('at') !== undefined && !Object.hasOwn(steps, 'at');
    const from = isTimed ? [] : readFrom(given.required('from'));
    const written = this.#admitPatterns(rule, from, weight);
    if (written === undefined) return undefined;
    const total = Object.hasOwn(steps, 'total') ? undefined : readTotal(given, written);
    if (total !== undefined) {
      const expressions = this.#createCompiler([], [], true, { later: parts.later });
      return { from: [], total, written, patterns: [], expressions };
    }
    const patterns = written.flatMap((text) => parsePattern(text));
    const expressions = this.#createCompiler(from, patterns, isTimed, parts);
    return { from: from.map(({ text }) => text), total, written, patterns, expressions };
  }

  #readName(field: FileField): string {
    const { report, names, file } = this.#deps;
    const name = field.placed(expectedOf(ruleFields.shape.name));
    if (name === undefined) return '';
    const text = toClusterName(this.#deps.tenant, name.text);
    if (!/^[A-Za-z0-9][\w.-]{0,62}$/.test(text)) {
      report(name.place(0), 'a name of up to 63 letters, digits, . _ or -', JSON.stringify(text.slice(0, 80)));
    }
    const earlier = names.get(text);
    if (earlier !== undefined) report(name.place(0), 'a name of its own', `${text}, which ${earlier} has`);
    names.set(text, file);
    return text;
  }

  /** The valid patterns; `undefined` if they are too large. A few characters with alternatives can be hundreds of patterns. */
  #admitPatterns(rule: FileField, from: readonly PlacedText[], weight: RuleWeight): readonly string[] | undefined {
    const valid = from.filter((placed) => this.#isPattern(placed));
    let segments = 0;
    for (const placed of rule.scope.secrets.reach === undefined ? [] : valid) {
      segments += countPatternSegments(placed.text);
      if (segments <= tenantSegmentsMax) continue;
      const expected = `patterns with at most ${tenantSegmentsMax} segments, with all alternatives; use wildcards`;
      this.#deps.report(placed.place(0), expected, `${segments} or more`);
      return undefined;
    }
    const written = valid.map(({ text }) => text);
    return takeCapacity(rule, weight, written) ? written : undefined;
  }

  #isPattern(placed: PlacedText): boolean {
    try {
      measurePattern(placed.text);
      return true;
    } catch (error) {
      // The parser throws for callers. Here the pattern is a fault of the file.
      const found = error instanceof ClusterError ? error.message.replace(/^\[[\w-]+\] /, '') : String(error);
      this.#deps.report(placed.place(0), 'a topic pattern', found);
      return false;
    }
  }

  #createCompiler(
    from: readonly PlacedText[],
    patterns: readonly TopicPattern[],
    isTimed: boolean,
    parts: Pick<ExpressionScope, 'later' | 'offered'>,
  ): ExpressionCompiler {
    const { report, clock, functions, warn, tenant } = this.#deps;
    const budget = tenant === undefined ? undefined : Budget.of(clock, tenant);
    const meter = tenant === undefined ? new WorkMeter(this.#deps.expressionStepsMax) : undefined;
    // Without a correct pattern the names are unknown. Expressions then accept every name, because more faults would only hide the first one.
    const captures = patterns.length === 0 && !isTimed ? undefined : this.#readCaptures(patterns, from);
    return new ExpressionCompiler({ captures, functions, clock, warn, budget, meter, ...parts }, report);
  }

  /** The names that every pattern captures. */
  #readCaptures(patterns: readonly TopicPattern[], [from]: readonly PlacedText[]): readonly string[] {
    const [first = [], ...others] = patterns.map(({ captures }) => captures.map(({ name }) => name));
    const names = first.filter((name) => others.every((other) => other.includes(name)));
    const taken = names.filter((name) => builtInNames.includes(name));
    for (const name of taken) {
      const expected = `a capture that is not called ${builtInNames.join(', ')}`;
      this.#deps.report(from?.place(0) ?? { line: 1, column: 1 }, expected, `{${name}}`);
    }
    return names.filter((name) => !taken.includes(name));
  }
}

/** Counts the patterns before they are expanded. Returns false if they are too many, which it reports. */
function takeCapacity(rule: FileField, weight: RuleWeight, patterns: readonly string[]): boolean {
  const count = countPatterns(patterns);
  if (rule.scope.secrets.reach === undefined || count <= patternsMax) {
    return weight.add(weighPatterns(patterns) + count * bytesPerRow);
  }
  rule.refuse(patternsAdvice, String(count));
  return false;
}

function hasKeys({ each, role }: RuleMemory): boolean {
  return each !== undefined && role !== undefined;
}

function usualKeyOf(hasEach: boolean): RuleValue<string> | undefined {
  return hasEach ? stateKeyOf : undefined;
}

function toText(valueOf: RuleValue | undefined): RuleValue<string> | undefined {
  return valueOf && ((message) => String(valueOf(message)));
}

function readFrom(field: FileField): PlacedText[] {
  const what = expectedOf(ruleFields.shape.from);
  return field.items(what).flatMap((item) => item.placed(what) ?? []);
}

/** The text of the document of a rule, with its comments. */
function textOf({ node, scope }: FileField): string {
  const [start = 0, , end = 0] = node?.range ?? [];
  const { text } = scope.document;
  return text.slice(text.lastIndexOf('\n---', start) + 1, findCommentsEnd(text, end)).replace(/^---\s*?\n/, '');
}

interface NamedStep {
  readonly name: string;
  readonly step: RuleStep;
}

function namesOf(steps: readonly NamedStep[]): string[] {
  return steps.map(({ name }) => name);
}

/** Reads the fields of those steps that the rule has, in the order of the table. */
function readSteps(steps: readonly NamedStep[], field: RuleMap['optional']): CreateNode[] {
  return steps.filter((one) => isUsed(one, field)).map(({ name, step }) => readStep(name, step, field(name)));
}

function isUsed({ name, step }: NamedStep, field: RuleMap['optional']): boolean {
  return field(name) !== undefined || step.default !== undefined;
}

function usesProgramFilter(filters: readonly NamedStep[], field: RuleMap['optional']): boolean {
  return filters.some((one) => isUsed(one, field) && waitOfStep(one.step) !== 'none');
}

/** Apart from expressions. The result of a named filter or delay is the value of its message. */
function mayReadValue({ hasProgramStep, names }: FlowPlan, hasProgramFilter: boolean): boolean {
  return hasProgramFilter || hasProgramStep || names.length > 0;
}

/** What an alarm without `to` does besides its other actions. */
function publishAlarm(rule: string): StepPlan {
  const step = { ...to, default: (message: RuleMessage) => alarmTopic(rule, stateKeyOf(message)) };
  return { path: 'to', work: { kind: 'action', create: readStep('to', step, undefined), wait: 'none' } };
}
