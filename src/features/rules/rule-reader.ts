import { findCommentsEnd } from '../../config/yaml-comments.ts';
import { countPatterns, patternsAdvice, patternsMax, weighPatterns } from '../../cluster/access/pattern-size.ts';
import { expectedOf } from '../../config/field-errors.ts';
import { ClusterError } from '../../base/errors.ts';
import { hashText } from '../../base/hash.ts';
import { joinSteps, type Sliced } from '../../base/time/slices.ts';
import { countPatternSegments, measurePattern, parsePattern, type TopicPattern } from '../../base/topic.ts';
import type { RuleContext, RuleFunctions, RuleMessage, RuleStep, RuleSteps, RuleValue } from './api.ts';
import { type CaptureReader, createCaptureReader } from './rule-captures.ts';
import { type ExplainCondition, explainCondition } from './check/explain-condition.ts';
import type { FindModel } from './check/model-check.ts';
import { findRuleWarnings } from './check/rule-warnings.ts';
import { findTotalWarnings } from './totals/total-warnings.ts';
import { canCauseCommand, type CreateNode, type FlowPlan, readStep, type StepPlan } from './flow/flow-plan.ts';
import { flowFields, readFlow } from './flow/flow-reader.ts';
import { buildFlow, type OnFailure, type RunActions } from './flow/flow-runner.ts';
import { outlastsOutputs, waitOfStep } from './flow/flow-waits.ts';
import { meterFilter, meterFlow } from './flow/metered-steps.ts';
import { Budget } from '../../expression/budget.ts';
import { WorkMeter } from '../../expression/work-meter.ts';
import { sliceFlow } from './scheduling/sliced-steps.ts';
import type { RuleScheduler } from './scheduling/rule-scheduler.ts';
import { builtInNames, ExpressionCompiler, type ExpressionScope } from '../../expression/expression-compiler.ts';
import type { SourceText, ReportError, WallClock } from '../../expression/api.ts';
import { PlanReader, type RuleMap, type RuleStages, stateFields } from './fields/plan-reader.ts';
import { alarmTopic, stateKeyOf } from './state/alarm-topic.ts';
import { to } from './steps/to.ts';
import type { FileField } from './fields/file-field.ts';
import { DeferredExpressions } from './fields/deferred-expressions.ts';
import { toCanonicalText } from './fields/yaml-nodes.ts';
import { readTotal } from './fields/read-total.ts';
import type { TotalPlan } from './machine/rule-plan.ts';
import { RuleWeight } from './fields/rule-weight.ts';
import { type AttributesPlan, AttributesReader } from './attributes/read-attributes.ts';
import { ruleFields } from './options.ts';
import { tenantSegmentsMax } from '../../base/limits.ts';
import { toClusterName } from '../../base/tenant-names.ts';

/** A rule that has been parsed and fully validated. */
export interface CompiledRule extends RuleStages {
  readonly name: string;
  readonly file: string;
  /**
   * The topic patterns that the rule subscribes to. Empty for a rule that generates its own events, on a cron schedule
   * (`at`) or as totals across devices (`total`).
   */
  readonly from: readonly string[];
  readonly total: TotalPlan | undefined;
  readonly placement: RulePlacement;
  /** Extracts the captures of an event, which are the values of the `{names}` in its topic pattern. */
  readonly capturesOf: CaptureReader;
  /** The device attributes, such as labels and settings, that the rule's expressions read. */
  readonly attributes: AttributesPlan;
  /**
   * Computes the `key` option with which the rule publishes events on the bus. It defaults to the key of the rule's
   * state.
   */
  readonly key: RuleValue<string> | undefined;
  /**
   * The filters that are not part of `plan`: the throttle `everyMs` without `each`, and the application's custom
   * filters.
   */
  readonly filters: readonly CreateNode[];
  /**
   * True if a filter or an action can wait for something other than the storage of its output, such as an HTTP
   * response. In a cluster with data, such a rule must store an event before acknowledging it, or a crash would lose
   * the remaining work.
   */
  readonly mayWait: boolean;
  /** Limits the CPU time that the tenant's rules may use for expressions. Only a tenant's rule has one. */
  readonly budget: Budget | undefined;
  /** Counts the work of expressions, so that a long evaluation can yield. Only rules without a tenant have one. */
  readonly meter: WorkMeter | undefined;
  /** Builds all actions, with their conditions, retries and failure paths. */
  buildActions(context: RuleContext, fail: OnFailure, scheduler?: RuleScheduler): RunActions;
  /** Estimated heap size of the compiled rule. */
  readonly heapBytes: number;
  /** The YAML of this rule. */
  readonly text: string;
  /**
   * A hash of the definition, without the nodes that run it and the top-level actions that cannot cause a command. Two
   * rules with the same fingerprint send the same commands. A tenant's rule has none, because tenants have no edges.
   */
  readonly fingerprint: string | undefined;
  readonly explainWhere: ExplainCondition;
  /**
   * Returns warnings about parts that are valid but probably do not do what the author intends. Each line names the
   * rule.
   */
  findWarnings(): readonly string[];
}

/** `one`: all events of the rule go to one node. `spread`: the key of an event decides which node gets it. */
export type RulePlacement = 'one' | 'spread';

export interface RuleReaderDeps {
  readonly findModel: FindModel | undefined;
  readonly file: string;
  readonly report: ReportError;
  readonly clock: WallClock;
  readonly steps: RuleSteps;
  readonly functions: RuleFunctions;
  /** The file of each rule read so far, by rule name. It detects duplicate names. */
  readonly names: Map<string, string>;
  readonly warn?: ((warning: string) => void) | undefined;
  /** The tenant that owns the rules. Their names are translated to cluster names. */
  readonly tenant?: string | undefined;
  readonly expressionStepsMax?: number | undefined;
}

/** Number of steps of the rule file that are parsed between two pauses. */
const actionsPerSlice = 25;
/**
 * Estimated heap size of a rule without its expressions and names: a fixed part, plus `bytesPerCharacter` for its YAML
 * tree.
 */
const baseBytes = 10_000;
const bytesPerCharacter = 50;
/**
 * Estimated heap size of a row in the subscription table. A rule subscribes in a group, which needs one row per
 * pattern.
 */
const bytesPerRow = 1000;

/**
 * Compiles one YAML document into a `CompiledRule`. `RuleFile` calls `read` for each document. A *step* is a field that
 * filters a message or acts on it, such as `where` or `http`. `deps.steps` has the built-in and the custom ones.
 *
 * `read` first reads where the events come from (`from`, `at` or `total`), because the `{names}` in the topic patterns
 * become variables of the expressions. It then reads the fields for the state, the filters and the actions. Most
 * expressions of a large rule are compiled last. It is a generator, so that such a rule does not block the event loop.
 *
 * Errors in the document are reported through `report` and not thrown. Reading continues where possible, so that the
 * author sees all errors together. The estimated heap size is accumulated along the way, in a `RuleWeight`, and reading
 * stops if it exceeds the capacity.
 */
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

  /** Compiles a rule and reports all its errors. The result is valid only if there were none. */
  *read(rule: FileField, otherFields: readonly string[] = []): Sliced<CompiledRule | undefined> {
    const { file, steps } = this.#deps;
    const ruleMap = rule.open(ruleFields, this.#listAllowedFields(otherFields));
    if (!rule.isMap) return undefined;
    const name = this.#readName(ruleMap.required('name'));
    const deferred = new DeferredExpressions();
    const weight = new RuleWeight(rule.scope.fileSettings.heap, (expected, found) => rule.refuse(expected, found));
    const attributesReader = new AttributesReader();
    // `later` defers the compilation of expressions, and `offered` makes device attributes available to them.
    const eventSource = this.#readEventSource(rule, ruleMap, weight, {
      later: deferred,
      optionalAttributes: attributesReader,
    });
    if (eventSource === undefined) return undefined;
    const { from, total, patterns } = eventSource;
    const scope = { expressions: eventSource.expressions, patterns: eventSource.written, weight };
    // An application may name a custom step like a state field. The custom step then wins, so that field is hidden from
    // the `PlanReader`.
    const planFields = ruleMap.map((one, fieldName) =>
      stateFields.includes(fieldName) && Object.hasOwn(steps, fieldName) ? undefined : one.with(scope),
    );
    const reader = new PlanReader(planFields, scope.expressions, deferred);
    const fields = ruleMap.map((one) => one.with({ ...scope, expressions: reader.outputExpressions }));
    const [findPlanField, findField] = [planFields.optional, fields.optional];
    const hasEach = (findPlanField('each') ?? total) !== undefined;
    const key = toText(fields.get('key'));
    const filtersOutsidePlan = this.#filters.filter(
      (one) => one.name !== 'where' && (one.name !== 'everyMs' || !hasEach),
    );
    const filters = readSteps(filtersOutsidePlan, findField);
    const flow = yield* joinSteps(readFlow(steps, findField), actionsPerSlice);
    const actions =
      findPlanField('alarm') !== undefined && findPlanField('to') === undefined
        ? [publishAlarm(name), ...flow.actions]
        : flow.actions;
    if (actions.length === 0) rule.refuse('an action, such as "to", "command" or "steps"', 'none');
    const { budget, meter } = scope.expressions;
    const meteredFlow = budget === undefined ? { ...flow, actions } : meterFlow({ ...flow, actions }, budget);
    if (!weight.add(baseBytes + bytesPerCharacter * yamlOf(rule).length + deferred.heapBytes)) return undefined;
    yield* deferred.finish();
    const hasCustomFilter = usesCustomFilter(filtersOutsidePlan, findField);
    const stages = reader.finish(name, mayReadValue(flow, hasCustomFilter), flow, filters.length > 0);
    const warningInput = { node: rule.node, patterns, plan: stages.plan, hasKeys: hasKeys(stages) };
    return {
      ...stages,
      name,
      file,
      from,
      total,
      placement: fields.get('placement'),
      key: key ?? defaultKeyOf(hasEach),
      filters: budget === undefined ? filters : filters.map((create) => meterFilter(create, budget)),
      budget,
      meter,
      mayWait: outlastsOutputs(flow) || hasCustomFilter,
      capturesOf: createCaptureReader(patterns),
      attributes: attributesReader.finish(patterns, flow.names, this.#deps.report),
      buildActions: (context, fail, scheduler) =>
        buildFlow(scheduler && meter ? sliceFlow(meteredFlow, scheduler, meter) : meteredFlow, context, fail),
      heapBytes: weight.bytes,
      text: yamlOf(rule),
      fingerprint: budget === undefined ? findFingerprint(rule, flow, otherFields) : undefined,
      explainWhere: explainCondition(findPlanField('where')?.node, reader.eventExpressions),
      findWarnings: () => [
        ...findRuleWarnings({
          ...warningInput,
          expressions: reader.outputExpressions,
          findModel: this.#deps.findModel,
        }),
        ...findTotalWarnings(name, total),
      ],
    };
  }

  #listAllowedFields(otherFields: readonly string[]): string[] {
    return [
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
  }

  /**
   * Reads the source of the events, and creates an expression compiler with its captures. Returns `undefined` if the
   * patterns are too large.
   */
  #readEventSource(
    rule: FileField,
    ruleMap: RuleMap,
    weight: RuleWeight,
    parts: Pick<ExpressionScope, 'later' | 'optionalAttributes'>,
  ) {
    const { steps } = this.#deps;
    const isScheduled = ruleMap.optional('at') !== undefined && !Object.hasOwn(steps, 'at');
    const from = isScheduled ? [] : readFrom(ruleMap.required('from'));
    const patternTexts = this.#validatePatterns(rule, from, weight);
    if (patternTexts === undefined) return undefined;
    const total = Object.hasOwn(steps, 'total') ? undefined : readTotal(ruleMap, patternTexts);
    if (total !== undefined) {
      const expressions = this.#createCompiler([], [], true, { later: parts.later });
      return { from: [], total, written: patternTexts, patterns: [], expressions };
    }
    const patterns = patternTexts.flatMap((text) => parsePattern(text));
    const expressions = this.#createCompiler(from, patterns, isScheduled, parts);
    return { from: from.map(({ text }) => text), total, written: patternTexts, patterns, expressions };
  }

  #readName(field: FileField): string {
    const { report, names, file } = this.#deps;
    const name = field.readSourceText(expectedOf(ruleFields.shape.name));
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

  /**
   * Returns the valid patterns, or `undefined` if they are too large. A short string with alternatives can expand to
   * hundreds of patterns. The segment limit applies only to a new rule of a tenant, which is the only case in which
   * `secrets.reach` is set.
   */
  #validatePatterns(rule: FileField, from: readonly SourceText[], weight: RuleWeight): readonly string[] | undefined {
    const valid = from.filter((placed) => this.#isPattern(placed));
    let segments = 0;
    for (const placed of rule.scope.fileSettings.reach === undefined ? [] : valid) {
      segments += countPatternSegments(placed.text);
      if (segments <= tenantSegmentsMax) continue;
      const expected = `patterns with at most ${tenantSegmentsMax} segments, with all alternatives; use wildcards`;
      this.#deps.report(placed.place(0), expected, `${segments} or more`);
      return undefined;
    }
    const patternTexts = valid.map(({ text }) => text);
    return reservePatternMemory(rule, weight, patternTexts) ? patternTexts : undefined;
  }

  #isPattern(placed: SourceText): boolean {
    try {
      measurePattern(placed.text);
      return true;
    } catch (error) {
      // The pattern parser throws. Convert that to an error in the file.
      const found = error instanceof ClusterError ? error.message.replace(/^\[[\w-]+\] /, '') : String(error);
      this.#deps.report(placed.place(0), 'a topic pattern', found);
      return false;
    }
  }

  #createCompiler(
    from: readonly SourceText[],
    patterns: readonly TopicPattern[],
    hasOwnEvents: boolean,
    parts: Pick<ExpressionScope, 'later' | 'optionalAttributes'>,
  ): ExpressionCompiler {
    const { report, clock, functions, warn, tenant } = this.#deps;
    const budget = tenant === undefined ? undefined : Budget.of(clock, tenant);
    const meter = tenant === undefined ? new WorkMeter(this.#deps.expressionStepsMax) : undefined;
    // Without a valid pattern the captures are unknown. Expressions then accept every name, because follow-up errors
    // would hide the first one.
    const captures = patterns.length === 0 && !hasOwnEvents ? undefined : this.#readCaptures(patterns, from);
    const usedProperties = new Set<string>();
    return new ExpressionCompiler(
      { captures, functions, clock, warn, budget, meter, usedProperties, ...parts },
      report,
    );
  }

  /** Returns the names that every pattern captures. Reports and omits those that collide with built-in names. */
  #readCaptures(patterns: readonly TopicPattern[], [from]: readonly SourceText[]): readonly string[] {
    const [first = [], ...others] = patterns.map(({ captures }) => captures.map(({ name }) => name));
    const names = first.filter((name) => others.every((other) => other.includes(name)));
    const reserved = names.filter((name) => builtInNames.includes(name));
    for (const name of reserved) {
      const expected = `a capture that is not called ${builtInNames.join(', ')}`;
      this.#deps.report(from?.place(0) ?? { line: 1, column: 1 }, expected, `{${name}}`);
    }
    return names.filter((name) => !reserved.includes(name));
  }
}

/**
 * Adds the heap of the patterns to the rule's estimated size (`weight`) before they are expanded. Reports an error and
 * returns false if they do not fit, or if a new rule of a tenant has too many.
 */
function reservePatternMemory(rule: FileField, weight: RuleWeight, patterns: readonly string[]): boolean {
  const count = countPatterns(patterns);
  if (rule.scope.fileSettings.reach === undefined || count <= patternsMax) {
    return weight.add(weighPatterns(patterns) + count * bytesPerRow);
  }
  rule.refuse(patternsAdvice, String(count));
  return false;
}

/**
 * True if the rule keeps state per key. Only a stateful rule has a `role`, which is the name under which its state is
 * placed on nodes.
 */
function hasKeys({ each, role }: RuleStages): boolean {
  return each !== undefined && role !== undefined;
}

function defaultKeyOf(hasEach: boolean): RuleValue<string> | undefined {
  return hasEach ? stateKeyOf : undefined;
}

function toText(valueOf: RuleValue | undefined): RuleValue<string> | undefined {
  return valueOf && ((message) => String(valueOf(message)));
}

function readFrom(field: FileField): SourceText[] {
  const what = expectedOf(ruleFields.shape.from);
  return field.items(what).flatMap((item) => item.readSourceText(what) ?? []);
}

/** Returns the YAML source of a rule's document, including its comments. */
function yamlOf({ node, scope }: FileField): string {
  const [start = 0, , end = 0] = node?.range ?? [];
  const { text } = scope.document;
  return text.slice(text.lastIndexOf('\n---', start) + 1, findCommentsEnd(text, end)).replace(/^---\s*?\n/, '');
}

function findFingerprint(
  { node }: FileField,
  { actions }: FlowPlan,
  otherFields: readonly string[],
): string | undefined {
  const otherActions = actions.filter((action) => !canCauseCommand(action)).map(({ path }) => path);
  return node && (hashText(toCanonicalText(node, [...otherFields, ...otherActions])) >>> 0).toString(36);
}

interface NamedStep {
  readonly name: string;
  readonly step: RuleStep;
}

function namesOf(steps: readonly NamedStep[]): string[] {
  return steps.map(({ name }) => name);
}

/** Reads the steps that the rule uses, in the order of the step table. */
function readSteps(steps: readonly NamedStep[], field: RuleMap['optional']): CreateNode[] {
  return steps.filter((one) => isUsed(one, field)).map(({ name, step }) => readStep(name, step, field(name)));
}

function isUsed({ name, step }: NamedStep, field: RuleMap['optional']): boolean {
  return field(name) !== undefined || step.default !== undefined;
}

function usesCustomFilter(filters: readonly NamedStep[], field: RuleMap['optional']): boolean {
  return filters.some((one) => isUsed(one, field) && waitOfStep(one.step) !== 'none');
}

/**
 * True if anything other than an expression may read the value of a message. A custom step or filter can do so
 * directly. So can any step with a `name`, because the variable of that name gets the step's result, and the result of
 * a filter or a delay is the unchanged value.
 */
function mayReadValue({ hasCustomStep: hasProgramStep, names }: FlowPlan, hasCustomFilter: boolean): boolean {
  return hasCustomFilter || hasProgramStep || names.length > 0;
}

/** The implicit action of an alarm without `to`: it publishes the alarm on its default topic. */
function publishAlarm(rule: string): StepPlan {
  const step = { ...to, default: (message: RuleMessage) => alarmTopic(rule, stateKeyOf(message)) };
  return { path: 'to', work: { kind: 'action', create: readStep('to', step, undefined), wait: 'none' } };
}
