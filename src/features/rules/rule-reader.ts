import type { ParsedNode } from 'yaml';
import type { Clock } from '../../core/clock.js';
import { ClusterError } from '../../core/errors.js';
import { parsePattern, type TopicPattern } from '../../core/topic.js';
import type { RuleContext, RuleFunctions, RuleMessage, RuleStep, RuleSteps, RuleValue } from './api.js';
import { type CaptureReader, createCaptureReader } from './rule-captures.js';
import { type ExplainCondition, explainCondition } from './check/explain-condition.js';
import { type CreateNode, readStep, type StepPlan } from './flow/flow-plan.js';
import { flowFields, readFlow } from './flow/flow-reader.js';
import { buildFlow, type OnFailure, type RunActions } from './flow/flow-runner.js';
import { builtInNames, ExpressionCompiler } from '../../expression/expression-compiler.js';
import type { PlacedText, ReportFault } from '../../expression/api.js';
import { PlanReader, type RuleMemory, stateFields } from './fields/plan-reader.js';
import { alarmTopic, stateKeyOf } from './state/alarm-topic.js';
import { to } from './steps/to.js';
import { TemplateCompiler } from '../../expression/template-compiler.js';
import { YamlField, type FieldScope } from './yaml-field.js';
import type { YamlFields, YamlReader } from './yaml-reader.js';

/** A rule that has been read and checked completely. */
export interface CompiledRule extends RuleMemory {
  readonly name: string;
  readonly file: string;
  readonly from: readonly string[];
  readonly placement: RulePlacement;
  readonly capturesOf: CaptureReader;
  /** The key of what the rule publishes. */
  readonly key: RuleValue<string> | undefined;
  /** The filters that `plan` does not have: `everyMs` without `each`, and those of the program. */
  readonly filters: readonly CreateNode[];
  /** Makes all actions, with their conditions, retries and failure paths. */
  buildActions(context: RuleContext, fail: OnFailure): RunActions;
  /** The YAML of this rule. */
  readonly text: string;
  readonly explainWhere: ExplainCondition;
}

/** `one`: all events of the rule go to one node. `spread`: the key of an event decides which node gets it. */
export type RulePlacement = 'one' | 'spread';

/** What reading the rules of one file needs. */
export interface RuleReaderDeps {
  readonly file: string;
  readonly yaml: YamlReader;
  readonly report: ReportFault;
  readonly clock: Clock;
  readonly steps: RuleSteps;
  readonly functions: RuleFunctions;
  /** The names of all rules so far, with their files. */
  readonly names: Map<string, string>;
}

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
  read(node: ParsedNode | null, otherFields: readonly string[] = []): CompiledRule | undefined {
    const { yaml, file } = this.#deps;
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
    const fields = yaml.fields(node, 'a rule: a map with name, from, and to or command', known);
    if (fields === undefined) return undefined;
    const name = this.#readName(fields) ?? '';
    const { steps, report } = this.#deps;
    // A step of the program wins over a newer field of the same name.
    const find: YamlFields['find'] = (of) =>
      stateFields.includes(of) && Object.hasOwn(steps, of) ? undefined : fields.find(of);
    const isTimed = find('at') !== undefined;
    const from = isTimed ? [] : this.#readFrom(fields);
    const scope = this.#createScope(from, isTimed);
    const reader = new PlanReader((of, expressions) => toField(find(of), scope, expressions), scope.expressions);
    const field = (of: string): YamlField | undefined => toField(fields.find(of), scope, reader.outputExpressions);
    const hasEach = find('each') !== undefined;
    const keyOf = field('key')?.expression('an expression that gives a text');
    const key: RuleValue<string> | undefined = keyOf === undefined ? undefined : (message) => String(keyOf(message));
    const unplanned = this.#filters.filter((one) => one.name !== 'where' && (one.name !== 'everyMs' || !hasEach));
    const filters = readSteps(unplanned, field);
    const flow = readFlow(steps, field);
    const actions =
      find('alarm') !== undefined && find('to') === undefined ? [publishAlarm(name), ...flow.actions] : flow.actions;
    if (actions.length === 0) report(fields.place, 'an action, such as "to", "command" or "steps"', 'none');
    return {
      ...reader.finish(name),
      name,
      file,
      from: from.map(({ text }) => text),
      placement: yaml.choice(fields.find('placement'), ['one', 'spread']),
      key: key ?? (hasEach ? stateKeyOf : undefined),
      filters,
      capturesOf: createCaptureReader(scope.patterns),
      buildActions: (context, fail) => buildFlow({ ...flow, actions }, context, fail),
      text: yaml.documentOf(node),
      explainWhere: explainCondition(fields.find('where'), reader.eventExpressions),
    };
  }

  #readName(fields: YamlFields): string | undefined {
    const { yaml, report, names, file } = this.#deps;
    const node = fields.find('name');
    if (node === undefined) {
      report(fields.place, 'a field "name": the name of the rule, unique in the cluster', 'none');
      return undefined;
    }
    const name = yaml.text(node, 'the name of the rule, unique in the cluster');
    if (name === undefined) return undefined;
    const { text } = name;
    if (!/^[A-Za-z0-9][\w.-]{0,62}$/.test(text)) {
      report(name.place(0), 'a name of up to 63 letters, digits, . _ or -', JSON.stringify(text.slice(0, 80)));
    }
    const earlier = names.get(text);
    if (earlier !== undefined) report(name.place(0), 'a name of its own', `${text}, which ${earlier} has`);
    names.set(text, file);
    return text;
  }

  #readFrom(fields: YamlFields): PlacedText[] {
    const node = fields.find('from');
    const what = 'a topic pattern or a list of them, such as /device/boiler/{device}/message/property/report';
    if (node !== undefined) return this.#deps.yaml.texts(node, what);
    this.#deps.report(fields.place, `a field "from": ${what}`, 'none');
    return [];
  }

  #parse(placed: PlacedText): readonly TopicPattern[] {
    try {
      return parsePattern(placed.text);
    } catch (error) {
      // The parser throws for callers. Here the pattern is a fault of the file.
      const found = error instanceof ClusterError ? error.message.replace(/^\[[\w-]+\] /, '') : String(error);
      this.#deps.report(placed.place(0), 'a topic pattern', found);
      return [];
    }
  }

  #createScope(from: readonly PlacedText[], isTimed: boolean): FieldScope {
    const patterns = from.flatMap((placed) => this.#parse(placed));
    const { yaml, report, clock, functions } = this.#deps;
    // Without a correct pattern the names are unknown. Expressions then accept every name, because more faults would only hide the first one.
    const captures = patterns.length === 0 && !isTimed ? undefined : this.#readCaptures(patterns, from);
    const expressions = new ExpressionCompiler({ captures, functions, clock }, report);
    return { yaml, report, expressions, templates: new TemplateCompiler(expressions, report), patterns };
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

function toField(
  node: ParsedNode | undefined,
  scope: FieldScope,
  expressions: ExpressionCompiler,
): YamlField | undefined {
  return (
    node && new YamlField({ ...scope, expressions, templates: new TemplateCompiler(expressions, scope.report) }, node)
  );
}

interface NamedStep {
  readonly name: string;
  readonly step: RuleStep;
}

function namesOf(steps: readonly NamedStep[]): string[] {
  return steps.map(({ name }) => name);
}

/** Reads the fields of those steps that the rule has, in the order of the table. */
function readSteps(steps: readonly NamedStep[], field: (name: string) => YamlField | undefined): CreateNode[] {
  return steps.flatMap(({ name, step }) => {
    const found = field(name);
    if (found === undefined && step.default === undefined) return [];
    return [readStep(name, step, found)];
  });
}

/** What an alarm without `to` does besides its other actions. */
function publishAlarm(rule: string): StepPlan {
  const step = { ...to, default: (message: RuleMessage) => alarmTopic(rule, stateKeyOf(message)) };
  return { path: 'to', work: { kind: 'action', create: readStep('to', step, undefined) } };
}
