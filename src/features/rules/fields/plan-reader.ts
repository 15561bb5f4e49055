import { expectedOf } from '../../../config/field-errors.ts';
import { hashText } from '../../../base/hash.ts';
import type { RulePlan } from '../machine/rule-plan.ts';
import type { RuleValue } from '../api.ts';
import { builtInNames, type ExpressionCompiler } from '../../../expression/expression-compiler.ts';
import { findMissingField, tryEvaluate, type UnknownIf } from '../../../expression/missing-fields.ts';
import { type FlowPlan, mayHoldCommands } from '../flow/flow-plan.ts';
import { ruleFields } from '../options.ts';
import type { RoleName } from '../state/role-names.ts';
import type { FileField, FileMap } from './file-field.ts';
import type { DeferredExpressions } from './deferred-expressions.ts';
import { readAlarm } from './read-alarm.ts';
import { type JoinPlan, readJoins, toKey } from './read-joins.ts';
import { readSchedule, readTimeZone, toEventTime } from './read-times.ts';
import { readAggregates, readWindow } from './read-window.ts';
import { findChild, itemsOf, textOf } from './yaml-nodes.ts';

/** The fields that relate to the state of a rule. */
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

/** The additional variables that expressions have in a rule with any of `stateFields`. */
const stateVariables: readonly string[] = ['key', 'previous', 'elapsedMs', 'published'];

/** The compiled stages that a rule runs before its actions. */
export interface RuleStages {
  readonly plan: RulePlan;
  /** Computes the key of an event, such as its device id. */
  readonly each: RuleValue<string> | undefined;
  /** The lookups of `with`, which add values to each event. */
  readonly joins: readonly JoinPlan[];
  /**
   * True if `where` needs none of the `{names}` that the topic pattern captures, and can run before they are extracted.
   */
  readonly isWhereFirst: boolean;
  /**
   * The name under which the rule's state is assigned to nodes and replicated, or `undefined` if the rule is stateless.
   * `strict` means that a key never has two owners. If it is undefined, the node option `strict` decides.
   */
  readonly role: { readonly name: RoleName; readonly strict: boolean | undefined } | undefined;
}

/** The fields of one rule. */
export type RuleMap = FileMap<typeof ruleFields.shape>;

/**
 * Compiles the fields of a rule that precede its actions, such as `each`, `where`, `window` and `alarm`, into a
 * `RulePlan`. A rule keeps its state per key, which is the result of `each`, such as a device id. `RuleReader` uses
 * this class in two phases.
 *
 * The constructor reads the fields in the order in which an event passes them. Each field can use the variables that
 * earlier ones add, so the current expression compiler is replaced as the reader goes on.
 *
 * `finish` runs after the actions have been read and all expressions compiled. Only then is it known which variables
 * are used, and thus what each key must store and whether the rule is stateful at all.
 */
export class PlanReader {
  /** The expression compiler for `where`. */
  readonly eventExpressions: ExpressionCompiler;
  /** The expression compiler for the actions. */
  readonly outputExpressions: ExpressionCompiler;
  readonly #fields: RuleMap;
  readonly #find: RuleMap['optional'];
  /** The compiler with all variables that the fields so far have added. */
  #expressions: ExpressionCompiler;
  readonly #plan: Omit<
    RulePlan,
    'name' | 'shape' | 'keeps' | 'showsCauseValue' | 'everyMs' | 'holdsCommands' | 'readsClock'
  >;
  readonly #each: RuleValue<string> | undefined;
  readonly #joins: readonly JoinPlan[];
  /**
   * The settings that determine what the stored state means. Their hash is the plan's `shape`, and the state is reset
   * when it changes.
   */
  readonly #stateHashInputs: unknown[] = [];
  /** True if the rule has any of `stateFields`, so that its expressions have `stateVariables`. */
  readonly #hasStateFields: boolean;
  /**
   * The variables that the expressions read before a window closes or, in a rule with an alarm and no window, before
   * the actions run. From there on, `#expressions.used` collects the variables of the later expressions.
   */
  #variablesUsedEarly: readonly string[] = [];
  #isWhereFirst = false;
  #aggregates: ReturnType<typeof readAggregates> = [];
  readonly #deferred: DeferredExpressions;

  constructor(ruleMap: RuleMap, expressions: ExpressionCompiler, deferred: DeferredExpressions) {
    this.#deferred = deferred;
    this.#expressions = expressions;
    const fields = ruleMap.map((field) => field.with({ expressions: this.#expressions }));
    const find = fields.optional;
    this.#fields = fields;
    this.#find = find;
    this.#hasStateFields = stateFields.some((name) => find(name) !== undefined);
    this.#checkCombination();
    mapDefined(find('total'), () =>
      fields.refuse(['at', 'each', 'time', 'everyMs'], 'a total with its own byLabel and every', 'beside total'),
    );
    const eachText = this.#readSourceForHash('each');
    this.#each = mapDefined(fields.get('each'), toKey);
    // The source of `time` is not needed here, but it must be part of the hash.
    this.#readSourceForHash('time');
    const time = mapDefined(fields.get('time'), toEventTime);
    if (this.#hasStateFields) this.#addStateVariables(eachText);
    // If a table is looked up by the key of the rule, a `silent` alarm also watches the keys that this table lists.
    this.#joins = readJoins(find('with'), find('alarm') === undefined ? [] : [eachText, 'key']);
    this.eventExpressions = this.#addVariables(this.#joins.map(({ name }) => name));
    const where = fields.get('where');
    deferred.afterEarlier(() => {
      this.#isWhereFirst =
        !this.#hasStateFields && [...expressions.usedNames].every((name) => builtInNames.includes(name));
    });
    const nextAt = this.#readAt();
    mapDefined(find('total'), ({ node }) => this.#stateHashInputs.push(textOf(findChild(node, 'byLabel'))));
    const window = mapDefined(find('window'), (field) => this.#readWindow(field));
    const alarm = mapDefined(find('alarm'), (field) => this.#readAlarm(field));
    this.#plan = {
      keyCapture: expressions.names.includes(eachText) && !builtInNames.includes(eachText) ? eachText : undefined,
      time,
      ...analyzeKeys(ruleMap, needsOrderedReports(alarm, time ?? window ?? find('total'))),
      isOfDevices: itemsOf(find('from')?.node).some((node) =>
        /(?:^|\/)(?:device|device-state|mqtt)\//.test(textOf(node)),
      ),
      lateMs: time === undefined ? 0 : fields.get('late'),
      nextAt,
      ...this.#planWhere(where, alarm),
      isMissingProperty: toIsPropertyMissing(
        this.eventExpressions,
        mapDefined(where, () => this.#whereText),
      ),
      usedProperties: expressions.usedProperties,
      window,
      alarm,
      select: fields.get('select'),
    };
    if (this.#plan.alarm?.silentMs !== undefined) {
      find('window')?.refuse('a rule of its own for silent', 'a window beside it');
    }
    if (this.#plan.alarm !== undefined && this.#plan.window === undefined) this.#snapshotUsedVariables();
    this.outputExpressions = this.#addVariables(this.#plan.alarm === undefined ? [] : ['alarm']);
  }

  /**
   * Completes the plan. Call it after all expressions have been compiled, because a key stores only what some
   * expression uses. `readsValue` is true if a step, such as a custom one, may read the value of its message without an
   * expression. `hasFilters` is true if the outputs pass filters that are not part of the plan.
   */
  finish(name: string, readsValue: boolean, flow: FlowPlan, hasFilters: boolean): RuleStages {
    const { alarm, window, time, nextAt } = this.#plan;
    const keeps = this.#findValuesToStore();
    const joins = this.#joins.map((join) => ({ ...join, isWatched: join.isWatched && alarm?.silentMs !== undefined }));
    const everyMs = this.#each === undefined ? undefined : this.#fields.get('everyMs');
    const hasState =
      (alarm ?? window ?? time ?? nextAt ?? everyMs ?? this.#find('total')) !== undefined ||
      Object.values(keeps).includes(true) ||
      joins.some(({ kind }) => kind === 'latest');
    const showsCauseValue = readsValue || this.#expressions.usedNames.has('value');
    const shape = hashText(JSON.stringify(this.#stateHashInputs)) >>> 0;
    const plan = {
      ...this.#plan,
      alarm: alarm && { ...alarm, escalateMs: flow.escalateMs },
      name,
      keeps,
      showsCauseValue,
      readsClock: this.#variablesUsedEarly.includes('nowMs'),
      everyMs,
      // A filter would get both parts of an output, and might drop the second.
      holdsCommands: !hasFilters && mayHoldCommands(flow, (alarm ?? window) !== undefined),
      shape,
    };
    return { plan, each: this.#each, joins, isWhereFirst: this.#isWhereFirst, role: this.#readRole(name, hasState) };
  }

  get #whereText(): string {
    return textOf(this.#find('where')?.node);
  }

  /**
   * Returns the variables that hold what devices report. A device may omit a field, so a condition that reads a missing
   * field of these variables is merely unknown. A field that is missing from any other variable, such as a table row,
   * is an error and fails the event.
   */
  #listDeviceVariables(): readonly string[] {
    const named = [...this.#joins.filter(({ kind }) => kind === 'latest'), ...this.#aggregates];
    return ['value', 'previous', 'latest', ...named.map(({ name }) => name)];
  }

  #readAlarm(field: FileField): RulePlan['alarm'] {
    const sources = {
      roots: this.#listDeviceVariables(),
      aggregates: this.#aggregates,
      total: this.#find('total')?.node,
    };
    return readAlarm(field, sources, this.#whereText);
  }

  /**
   * Returns the `where` filter of the plan. By default, a rule with an alarm ignores an event whose field is missing or
   * `null`. The alarm option `ifMissing: evaluate` ignores it only if the expression fails. `evaluatedWhere` always
   * behaves in that second way, so that the rule can warn when the default has ignored an event that would have
   * counted.
   */
  #planWhere(
    where: RuleValue<boolean> | undefined,
    alarm: RulePlan['alarm'],
  ): Pick<RulePlan, 'where' | 'evaluatedWhere'> {
    if (alarm === undefined) return { where, evaluatedWhere: undefined };
    const evaluated = this.#toPartialWhere(where, 'failing');
    return {
      where: alarm.evaluatesMissing ? evaluated : this.#toPartialWhere(where, 'missing'),
      evaluatedWhere: evaluated && ((message) => tryEvaluate(evaluated, message)),
    };
  }

  /**
   * Wraps `where` so that its result is unknown (`undefined`) if the event is missing a field that `where` or an
   * aggregate needs. If `unknownIf` is `missing`, a `null` field counts as missing too. If it is `failing`, it does
   * not.
   */
  #toPartialWhere(where: RuleValue<boolean> | undefined, unknownIf: UnknownIf): RulePlan['where'] {
    const expressions = this.eventExpressions;
    const passes = where && expressions.toThreeValued(this.#whereText, where, this.#listDeviceVariables(), unknownIf);
    const missingFinders = this.#aggregates.flatMap(({ text }) =>
      text === '' ? [] : expressions.toMissingFieldFinder(text, false, unknownIf),
    );
    if (missingFinders.length === 0) return passes;
    return (message) => {
      const result = passes === undefined || passes(message);
      return result === true && missingFinders.some((one) => one(message) !== undefined) ? undefined : result;
    };
  }

  #readRole(name: string, hasState: boolean): RuleStages['role'] {
    const strict = this.#fields.get('strict');
    if (strict === true && !hasState) {
      this.#find('strict')?.refuse('strict in a rule with at, alarm or window', 'a rule without state');
    }
    // Nodes share the state of a rule only if they use the same role name. A registry can make a rule
    // strict, but only an explicit `strict` changes the name, so the rule keeps its state. Adding `total` does change
    // the name: a node that still runs the rule without the total must not own the keys of the new version.
    const roleVariant = (['at', 'total'] as const).find((one) => this.#find(one) !== undefined);
    const role: RoleName = `rule${roleVariant === undefined ? '' : (`-${roleVariant}` as const)}${strict === true ? '-strict' : ''}/${name}`;
    return hasState ? { name: role, strict } : undefined;
  }

  /**
   * Decides which values each key must store. `event`, the last event of a window, is needed if an expression that runs
   * after the window has closed reads a variable of that event.
   */
  #findValuesToStore(): RulePlan['keeps'] {
    const { usedNames: used } = this.#expressions;
    const isUsed = (name: string): boolean =>
      this.#hasStateFields && (used.has(name) || this.#variablesUsedEarly.includes(name));
    const { keyCapture, window } = this.#plan;
    const availableWithoutEvent = new Set(['key', 'nowMs', 'published', keyCapture]);
    const eventNames = [...this.eventExpressions.names, ...this.#expressions.usedAttributes];
    const event = window !== undefined && eventNames.some((name) => used.has(name) && !availableWithoutEvent.has(name));
    return { previous: isUsed('previous'), elapsed: isUsed('elapsedMs'), published: isUsed('published'), event };
  }

  #checkCombination(): void {
    const find = this.#find;
    for (const [name, needed, example] of fieldDependencies) {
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

  #addStateVariables(eachText: string): void {
    const first = stateFields.map((name) => this.#find(name)).find((field) => field !== undefined);
    for (const name of stateVariables) {
      const isTaken = this.#expressions.names.includes(name) && !(name === 'key' && eachText === name);
      if (isTaken) first?.refuse(`a pattern whose captures are not called ${stateVariables.join(', ')}`, `{${name}}`);
    }
    this.#addVariables(stateVariables);
  }

  #readWindow(field: FileField): RulePlan['window'] {
    const { meaning, ...bounds } = readWindow(field, this.#find('timeZone'));
    const aggregates = readAggregates(this.#find('aggregate'));
    this.#aggregates = aggregates;
    // The names of aggregates are omitted, because renaming one does not change the stored state.
    this.#stateHashInputs.push(
      meaning,
      aggregates.map(({ kind, text }) => [kind, withoutSpaces(text)]),
    );
    this.#addVariables([...aggregates.map(({ name }) => name), 'windowStartMs', 'windowEndMs']);
    this.#snapshotUsedVariables();
    return { ...bounds, aggregates, having: this.#fields.get('having') };
  }

  /**
   * Moves the variables used so far to `#variablesUsedEarly`, so that `used` then collects only those of later
   * expressions.
   */
  #snapshotUsedVariables(): void {
    const { usedNames: used } = this.#expressions;
    this.#deferred.afterEarlier(() => {
      this.#variablesUsedEarly = [...used];
      used.clear();
    });
  }

  #readAt(): RulePlan['nextAt'] {
    const field = this.#find('at');
    if (field === undefined) return undefined;
    const timeZone = readTimeZone(this.#find('timeZone'));
    const text = field.read(ruleFields.shape.at);
    this.#stateHashInputs.push(text.trim().split(/\s+/), timeZone);
    return text === '' ? undefined : readSchedule(field, timeZone);
  }

  /** Returns the source of a field, and adds it to `#stateHashInputs`. */
  #readSourceForHash(name: 'each' | 'time'): string {
    const text = this.#find(name)?.literal(expectedOf(ruleFields.shape[name])).trim() ?? '';
    this.#stateHashInputs.push(withoutSpaces(text));
    return text;
  }

  #addVariables(names: readonly string[]): ExpressionCompiler {
    if (names.length > 0) this.#expressions = this.#expressions.withVariables(names);
    return this.#expressions;
  }
}

/** Each entry is a field, the fields of which it needs at least one, and an example for the error message. */
const fieldDependencies = [
  ['aggregate', ['window'], 'window: 5m'],
  ['having', ['window'], 'window: 5m'],
  ['late', ['time'], 'time: value.timeMs'],
  ['timeZone', ['window', 'at'], "window: 1d or at: '0 7 * * *'"],
] as const;

/**
 * True if the alarm must drop a delayed report, because it could undo what a newer one did, such as clear an alarm that
 * the newer report has raised. That cannot happen with a `silent` alarm, which has no `raise`, nor with `times` without
 * `clear`, which only counts events. `orderingField` is the `time`, `window` or `total` of the rule, if it has one.
 * Those deal with the order of events themselves.
 */
function needsOrderedReports(alarm: RulePlan['alarm'], orderingField: unknown): boolean {
  return (
    orderingField === undefined &&
    alarm?.raise !== undefined &&
    (alarm.times === undefined || alarm.clear !== undefined)
  );
}

/**
 * Creates the check for a report that must not replace the value of the variable `previous`. Devices often report only
 * some of their properties. If `where` compares the temperature with the previous one, a report of only the humidity
 * must be skipped, or the next temperature would have nothing to be compared with. The check is true if the report is
 * missing a property that the rule needs, and has none of the properties that `where` reads from `previous`.
 */
function toIsPropertyMissing(
  expressions: ExpressionCompiler,
  where: string | undefined,
): RulePlan['isMissingProperty'] {
  const findInWhere = where === undefined ? undefined : expressions.toMissingFieldFinder(where, true, 'failing');
  const servesAsPrevious = expressions.toPreviousPropertyTest(where === undefined ? [] : [where]);
  return (report, error) =>
    (findMissingField(error) ?? findInWhere?.(report))?.startsWith('value.properties.') === true &&
    !servesAsPrevious(report);
}

/**
 * Works out from `each` and the topic patterns how keys relate to devices and topics. Delayed reports can be recognized
 * (`ordersReadings`) only if each key is one device, because the reports of different devices have no order.
 */
function analyzeKeys(rule: RuleMap, needsOrder: boolean): Pick<RulePlan, 'ordersReadings' | 'hasOwnKeys'> {
  const each = rule.optional('each');
  const isOfDevice = isKeyOfDevice(each, rule);
  return { ordersReadings: needsOrder && isOfDevice, hasOwnKeys: isOfDevice || isKeyOfTopic(each, rule) };
}

/** True if all events come from devices, and each device has its own key. */
function isKeyOfDevice(each: FileField | undefined, rule: RuleMap): boolean {
  // Matches each pattern up to `device/PRODUCT/ID` or `device-state/PRODUCT/ID`, and captures the product and the id.
  const devices = itemsOf(rule.optional('from')?.node).map((node) =>
    /^(?:.*?\/)?device(?:-state)?\/([^/]+)\/([^/]+)/.exec(textOf(node)),
  );
  const names = namesIn(each);
  const hasSingleDevicePattern = new Set(devices.map((found) => found?.[0])).size === 1;
  return devices.every((found) => {
    if (found === null) return false;
    const [whole, , id = ''] = found;
    // The rule listens to one fixed device, so any key will do. Otherwise `each` must read something that names the
    // device.
    if (hasSingleDevicePattern && !/[*{]/.test(whole)) return true;
    return names.some((name) => name === 'topic' || name === 'value.device' || `{${name}}` === id);
  });
}

/** True if each topic has its own key. */
function isKeyOfTopic(each: FileField | undefined, rule: RuleMap): boolean {
  const [pattern = '*', ...others] = itemsOf(rule.optional('from')?.node).map((node) => textOf(node));
  const names = namesIn(each);
  // Remove the captures that `each` reads. If no wildcard or capture remains, the key determines the whole topic.
  const unkeyedPattern = names.reduce((text, name) => text.replace(`{${name}}`, ''), pattern);
  return names.includes('topic') || (others.length === 0 && !/[*{]/.test(unkeyedPattern));
}

function namesIn(field: FileField | undefined): readonly string[] {
  return textOf(field?.node).match(/[\w.]+/g) ?? [];
}

function mapDefined<In, Out>(value: In | undefined, read: (given: In) => Out): Out | undefined {
  return value === undefined ? undefined : read(value);
}

/** Removes all whitespace outside of quotes. */
function withoutSpaces(text: string): string {
  return text.replaceAll(/("[^"]*"|'[^']*')|\s+/g, '$1');
}
