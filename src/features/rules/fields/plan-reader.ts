import { expectedOf } from '../../../config/faults.js';
import { hashText } from '../../../base/hash.js';
import type { RulePlan } from '../machine/rule-plan.js';
import type { RuleValue } from '../api.js';
import { builtInNames, type ExpressionCompiler } from '../../../expression/expression-compiler.js';
import { findMissingField, findResult, type UnknownIf } from '../../../expression/missing-fields.js';
import { ruleFields } from '../options.js';
import type { RoleName } from '../state/role-names.js';
import type { FileField, FileMap } from './file-field.js';
import type { LaterExpressions } from './later-expressions.js';
import { readAlarm } from './read-alarm.js';
import { type JoinPlan, readJoins, toKey } from './read-joins.js';
import { readSchedule, readTimeZone, toEventTime } from './read-times.js';
import { readAggregates, readWindow } from './read-window.js';
import { findChild, itemsOf, textOf } from './yaml-nodes.js';

/** The fields that give a rule a memory. */
export const stateFields: readonly string[] = [
  'each',
  'with',
  'window',
  'aggregate',
  'having',
  'alarm',
  'time',
  'late',
  'at',
  'total',
  'timeZone',
  'strict',
];

/** What expressions know in a rule with one of these fields. */
const stateNames: readonly string[] = ['key', 'previous', 'elapsedMs', 'published'];

/** What a rule does before its actions. */
export interface RuleMemory {
  readonly plan: RulePlan;
  readonly each: RuleValue<string> | undefined;
  readonly joins: readonly JoinPlan[];
  /** True if `where` can decide before the captures of an event are read. */
  readonly isWhereFirst: boolean;
  /** Its role in placement; `undefined` if it remembers nothing. Without `strict`, the node option `copies` decides. */
  readonly role: { readonly name: RoleName; readonly strict: boolean | undefined } | undefined;
}

/** The fields of one rule. */
export type RuleMap = FileMap<typeof ruleFields.shape>;

/** Reads the fields of a rule in the order of their work. Each can use the names that those before it add. */
export class PlanReader {
  /** For `where`. */
  readonly eventExpressions: ExpressionCompiler;
  /** For the actions. */
  readonly outputExpressions: ExpressionCompiler;
  readonly #fields: RuleMap;
  readonly #find: RuleMap['optional'];
  #expressions: ExpressionCompiler;
  readonly #plan: Omit<RulePlan, 'name' | 'shape' | 'keeps' | 'showsCauseValue' | 'everyMs'>;
  readonly #each: RuleValue<string> | undefined;
  readonly #joins: readonly JoinPlan[];
  readonly #meaning: unknown[] = [];
  readonly #hasNames: boolean;
  /** The names that the expressions up to `aggregate` use; in an alarm without a window, all before the actions. */
  #usedEarly: readonly string[] = [];
  #isWhereFirst = false;
  #aggregates: ReturnType<typeof readAggregates> = [];
  readonly #later: LaterExpressions;

  constructor(given: RuleMap, expressions: ExpressionCompiler, later: LaterExpressions) {
    this.#later = later;
    this.#expressions = expressions;
    const fields = given.map((field) => field.with({ expressions: this.#expressions }));
    const find = fields.optional;
    this.#fields = fields;
    this.#find = find;
    this.#hasNames = stateFields.some((name) => find(name) !== undefined);
    this.#checkCombination();
    ifGiven(find('total'), () =>
      fields.refuse(['at', 'each', 'time', 'everyMs'], 'a total with its own byLabel and every', 'beside total'),
    );
    const eachText = this.#textOf('each');
    this.#each = ifGiven(fields.get('each'), toKey);
    this.#textOf('time');
    const time = ifGiven(fields.get('time'), toEventTime);
    if (this.#hasNames) this.#addStateNames(eachText);
    this.#joins = readJoins(find('with'), find('alarm') === undefined ? [] : [eachText, 'key']);
    this.eventExpressions = this.#addNames(this.#joins.map(({ name }) => name));
    const where = fields.get('where');
    later.afterEarlier(() => {
      this.#isWhereFirst = !this.#hasNames && [...expressions.used].every((name) => builtInNames.includes(name));
    });
    const nextAt = this.#readAt();
    ifGiven(find('total'), ({ node }) => this.#meaning.push(textOf(findChild(node, 'byLabel'))));
    const window = ifGiven(find('window'), (field) => this.#readWindow(field));
    const alarm = ifGiven(find('alarm'), (field) => this.#readAlarm(field));
    this.#plan = {
      keyCapture: expressions.names.includes(eachText) && !builtInNames.includes(eachText) ? eachText : undefined,
      time,
      ...judgeKeys(given, canBeUndone(alarm, time ?? window ?? find('total'))),
      isOfDevices: itemsOf(find('from')?.node).some((node) =>
        /(?:^|\/)(?:device|device-state|mqtt)\//.test(textOf(node)),
      ),
      lateMs: time === undefined ? 0 : fields.get('late'),
      nextAt,
      ...this.#planWhere(where, alarm),
      lacksProperty: toLacksProperty(
        this.eventExpressions,
        ifGiven(where, () => this.#whereText),
      ),
      window,
      alarm,
      select: fields.get('select'),
    };
    if (this.#plan.alarm?.silentMs !== undefined) {
      find('window')?.refuse('a rule of its own for silent', 'a window beside it');
    }
    if (this.#plan.alarm !== undefined && this.#plan.window === undefined) this.#endEarlyNames();
    this.outputExpressions = this.#addNames(this.#plan.alarm === undefined ? [] : ['alarm']);
  }

  /**
   * To be called after all expressions were compiled, because a key remembers only what some expression names. `readsValue`: a step may read
   * the value of its message without an expression.
   */
  finish(name: string, readsValue: boolean, escalateMs: readonly number[]): RuleMemory {
    const { alarm, window, time, nextAt } = this.#plan;
    const keeps = this.#findKeeps();
    const joins = this.#joins.map((join) => ({ ...join, isWatched: join.isWatched && alarm?.silentMs !== undefined }));
    const everyMs = this.#each === undefined ? undefined : this.#fields.get('everyMs');
    const hasState =
      (alarm ?? window ?? time ?? nextAt ?? everyMs ?? this.#find('total')) !== undefined ||
      Object.values(keeps).includes(true) ||
      joins.some(({ kind }) => kind === 'latest');
    const showsCauseValue = readsValue || this.#expressions.used.has('value');
    const shape = hashText(JSON.stringify(this.#meaning)) >>> 0;
    const plan = {
      ...this.#plan,
      alarm: alarm && { ...alarm, escalateMs },
      name,
      keeps,
      showsCauseValue,
      everyMs,
      shape,
    };
    return { plan, each: this.#each, joins, isWhereFirst: this.#isWhereFirst, role: this.#readRole(name, hasState) };
  }

  get #whereText(): string {
    return textOf(this.#find('where')?.node);
  }

  /** The names that hold what devices report. A field that a setting or a table lacks is a mistake, and stays a failure. */
  #findReadings(): readonly string[] {
    const named = [...this.#joins.filter(({ kind }) => kind === 'latest'), ...this.#aggregates];
    return ['value', 'previous', 'latest', ...named.map(({ name }) => name)];
  }

  #readAlarm(field: FileField): RulePlan['alarm'] {
    const sources = { roots: this.#findReadings(), aggregates: this.#aggregates, total: this.#find('total')?.node };
    return readAlarm(field, sources, this.#whereText);
  }

  #planWhere(
    where: RuleValue<boolean> | undefined,
    alarm: RulePlan['alarm'],
  ): Pick<RulePlan, 'where' | 'evaluatedWhere'> {
    if (alarm === undefined) return { where, evaluatedWhere: undefined };
    const evaluated = this.#skipMissing(where, 'failing');
    return {
      where: alarm.ifMissing === 'evaluate' ? evaluated : this.#skipMissing(where, 'missing'),
      evaluatedWhere: evaluated && ((message) => findResult(evaluated, message)),
    };
  }

  /** In a rule with an alarm, an event that lacks a field of `where` or of an aggregate does not pass. */
  #skipMissing(where: RuleValue<boolean> | undefined, unknownIf: UnknownIf): RulePlan['where'] {
    const expressions = this.eventExpressions;
    const passes = where && expressions.toPartial(this.#whereText, where, this.#findReadings(), unknownIf);
    const lacks = this.#aggregates.flatMap(({ text }) =>
      text === '' ? [] : expressions.toLack(text, false, unknownIf),
    );
    if (lacks.length === 0) return passes;
    return (message) => {
      const holds = passes === undefined || passes(message);
      return holds === true && lacks.some((one) => one(message) !== undefined) ? undefined : holds;
    };
  }

  #readRole(name: string, hasState: boolean): RuleMemory['role'] {
    const strict = this.#fields.get('strict');
    if (strict === true && !hasState) {
      this.#find('strict')?.refuse('strict in a rule with at, alarm or window', 'a rule without state');
    }
    // Replication does not change the name, so that a rule keeps its state when replication is turned on.
    // A node of an earlier release may still run the version before the total, and must not own its keys.
    const source = (['at', 'total'] as const).find((one) => this.#find(one) !== undefined);
    const role: RoleName = `rule${source === undefined ? '' : (`-${source}` as const)}${strict === true ? '-strict' : ''}/${name}`;
    return hasState ? { name: role, strict } : undefined;
  }

  #findKeeps(): RulePlan['keeps'] {
    const { used } = this.#expressions;
    const isUsed = (name: string): boolean => this.#hasNames && (used.has(name) || this.#usedEarly.includes(name));
    const { keyCapture, window } = this.#plan;
    const known = new Set(['key', 'nowMs', 'published', keyCapture]);
    const ofEvent = [...this.eventExpressions.names, ...this.#expressions.usedFacts];
    const event = window !== undefined && ofEvent.some((name) => used.has(name) && !known.has(name));
    return { previous: isUsed('previous'), elapsed: isUsed('elapsedMs'), published: isUsed('published'), event };
  }

  #checkCombination(): void {
    const find = this.#find;
    for (const [name, needed, example] of needs) {
      if (needed.every((one) => find(one) === undefined)) {
        find(name)?.refuse(`${name} together with ${example}`, 'it alone');
      }
    }
    for (const name of find('at') === undefined ? [] : ['from', 'each', 'time', 'window', 'alarm']) {
      find(name)?.refuse(`either at or ${name}`, 'both');
    }
    if ((find('alarm') ?? find('window')) !== undefined && (find('each') ?? find('total')) === undefined) {
      find('key')?.refuse('"each", which gives each key its own alarm or window', 'key without each');
    }
    if (find('alarm') !== undefined) {
      find('everyMs')?.refuse(
        '"for" or "clear" in the alarm to calm it',
        'every, which could hold back the end of an alarm',
      );
    }
  }

  #addStateNames(eachText: string): void {
    const first = stateFields.map((name) => this.#find(name)).find((field) => field !== undefined);
    for (const name of stateNames) {
      const isTaken = this.#expressions.names.includes(name) && !(name === 'key' && eachText === name);
      if (isTaken) first?.refuse(`a pattern whose captures are not called ${stateNames.join(', ')}`, `{${name}}`);
    }
    this.#addNames(stateNames);
  }

  #readWindow(field: FileField): RulePlan['window'] {
    const { meaning, ...ends } = readWindow(field, this.#find('timeZone'));
    const aggregates = readAggregates(this.#find('aggregate'));
    this.#aggregates = aggregates;
    // A new name for an aggregate does not change what it holds.
    this.#meaning.push(
      meaning,
      aggregates.map(({ kind, text }) => [kind, withoutSpaces(text)]),
    );
    this.#addNames([...aggregates.map(({ name }) => name), 'windowStartMs', 'windowEndMs']);
    this.#endEarlyNames();
    return { ...ends, aggregates, having: this.#fields.get('having') };
  }

  #endEarlyNames(): void {
    const { used } = this.#expressions;
    this.#later.afterEarlier(() => {
      this.#usedEarly = [...used];
      used.clear();
    });
  }

  #readAt(): RulePlan['nextAt'] {
    const field = this.#find('at');
    if (field === undefined) return undefined;
    const timeZone = readTimeZone(this.#find('timeZone'));
    const text = field.read(ruleFields.shape.at);
    this.#meaning.push(text.trim().split(/\s+/), timeZone);
    return text === '' ? undefined : readSchedule(field, timeZone);
  }

  #textOf(name: 'each' | 'time'): string {
    const text = this.#find(name)?.literal(expectedOf(ruleFields.shape[name])).trim() ?? '';
    this.#meaning.push(withoutSpaces(text));
    return text;
  }

  #addNames(names: readonly string[]): ExpressionCompiler {
    if (names.length > 0) this.#expressions = this.#expressions.withVariables(names);
    return this.#expressions;
  }
}

const needs = [
  ['aggregate', ['window'], 'window: 5m'],
  ['having', ['window'], 'window: 5m'],
  ['late', ['time'], 'time: value.timeMs'],
  ['timeZone', ['window', 'at'], "window: 1d or at: '0 7 * * *'"],
] as const;

/** Every event ends a silence, and `times` without `clear` only counts. `order` is the `time` or the window, which order events themselves. */
function canBeUndone(alarm: RulePlan['alarm'], order: unknown): boolean {
  return order === undefined && alarm?.raise !== undefined && (alarm.times === undefined || alarm.clear !== undefined);
}

function toLacksProperty(expressions: ExpressionCompiler, where: string | undefined): RulePlan['lacksProperty'] {
  const findInWhere = where === undefined ? undefined : expressions.toLack(where, true, 'failing');
  const servesAsPrevious = expressions.toServesAsPrevious(where === undefined ? [] : [where]);
  return (report, error) =>
    (findMissingField(error) ?? findInWhere?.(report))?.startsWith('value.properties.') === true &&
    !servesAsPrevious(report);
}

function judgeKeys(rule: RuleMap, needsOrder: boolean): Pick<RulePlan, 'ordersReadings' | 'hasOwnKeys'> {
  const each = rule.optional('each');
  const isOfDevice = isKeyOfDevice(each, rule);
  return { ordersReadings: needsOrder && isOfDevice, hasOwnKeys: isOfDevice || isKeyOfTopic(each, rule) };
}

/** True if all events come from devices, and each device has a key of its own. */
function isKeyOfDevice(each: FileField | undefined, rule: RuleMap): boolean {
  const devices = itemsOf(rule.optional('from')?.node).map((node) =>
    /^(?:.*?\/)?device(?:-state)?\/([^/]+)\/([^/]+)/.exec(textOf(node)),
  );
  const names = namesIn(each);
  const isOne = new Set(devices.map((found) => found?.[0])).size === 1;
  return devices.every((found) => {
    if (found === null) return false;
    const [whole, , id = ''] = found;
    if (isOne && !/[*{]/.test(whole)) return true;
    return names.some((name) => name === 'topic' || name === 'value.device' || `{${name}}` === id);
  });
}

/** True if each topic has a key of its own. */
function isKeyOfTopic(each: FileField | undefined, rule: RuleMap): boolean {
  const [pattern = '*', ...others] = itemsOf(rule.optional('from')?.node).map((node) => textOf(node));
  const names = namesIn(each);
  const rest = names.reduce((text, name) => text.replace(`{${name}}`, ''), pattern);
  return names.includes('topic') || (others.length === 0 && !/[*{]/.test(rest));
}

function namesIn(field: FileField | undefined): readonly string[] {
  return textOf(field?.node).match(/[\w.]+/g) ?? [];
}

function ifGiven<In, Out>(given: In | undefined, read: (given: In) => Out): Out | undefined {
  return given === undefined ? undefined : read(given);
}

/** Spaces inside quotes stay. */
function withoutSpaces(text: string): string {
  return text.replaceAll(/("[^"]*"|'[^']*')|\s+/g, '$1');
}
