/**
 * Generates the sentence that tells people why an alarm was raised, from its `raise` condition and the values that the
 * condition has read. For example, `value.properties.co2 > 1000` with `for: 15m` gives `CO2 is 1,864 ppm, above 1,000
 * for 15 min`.
 *
 * Each value in the sentence is also returned as an `AlarmReading`, so that the console can show it on a chart. The
 * title (`CO2`) and the unit (`ppm`) come from the model of the device's product.
 */
import type { ASTNode } from '@marcbachmann/cel-js';
import type { ParsedNode } from 'yaml';
import { durationToText } from '../../../config/units.ts';
import { findTenant, toClusterName } from '../../../base/tenant-names.ts';
import { segmentToText } from '../../../base/topic.ts';
import { keyToPath } from '../../../base/value-paths.ts';
import {
  type ComparedValue,
  type ConditionValue,
  findConditionValues,
  findFieldPath,
  listComparedValues,
  listFieldPaths,
  readConditionValue,
} from '../../../expression/condition-values.ts';
import type { ExpressionCompiler } from '../../../expression/expression-compiler.ts';
import { nameToRef } from '../../devices/api/device-names.ts';
import type { ValueModel } from '../../devices/api/product.ts';
import { unitToText } from '../../devices/api/unit-text.ts';
import { findStateText, nameToText, numberToText, readingToText } from '../api/alarm-value.ts';
import type { AlarmReading } from '../api/rule-state.ts';
import { findTopicDevice } from '../attributes/attribute-names.ts';
import type { TrackedValue } from '../machine/alarm-trend.ts';
import type { AlarmPlan, RaiseContext } from '../machine/rule-plan.ts';
import { truncateUtf8 } from '../receivers/alarm-text.ts';
import { findChild, pairsOf, textOf } from './yaml-nodes.ts';

/** Where the values of an alarm's conditions come from. */
export interface AlarmSources {
  /** The variables of expressions that hold what devices report, such as `value` and `previous`. */
  readonly roots: readonly string[];
  /** The aggregates of the rule's window. `kind` is the function, such as `avg`, and `text` the source of its input. */
  readonly aggregates: readonly { readonly name: string; readonly kind: string; readonly text: string }[];
  /**
   * The YAML of the rule's `total`, which aggregates properties across devices, such as the sum of `watts` per site.
   */
  readonly total: ParsedNode | undefined;
}

/** The parts of a rule from which the reason of an alarm is generated. */
interface ExplainInput extends AlarmSources, Pick<AlarmPlan, 'times'> {
  /** Source of the `raise` condition. Empty for a `silent` alarm, which is raised when no events arrive. */
  readonly raise: string;
  /** Source of the rule's `where` condition, or empty. */
  readonly where: string;
  /** The topic patterns that the rule listens to. */
  readonly patterns: readonly string[];
  readonly expressions: ExpressionCompiler;
}

/**
 * The device property from which a value in a condition is derived. Both paths are relative to the properties of the
 * device. They can differ: a sum of `watts` has the unit of `watts`, but is far too large for its chart.
 */
interface Origin {
  /** The display name. If undefined, the title from the model is used. */
  readonly name?: string;
  /** Path of the property whose unit the value has. */
  readonly unitPath?: readonly string[] | undefined;
  /** Path of the property on whose chart the threshold of the condition can be drawn. */
  readonly chartPath?: readonly string[] | undefined;
}

type PropertyModels = Readonly<Record<string, ValueModel>> | undefined;

/**
 * Maximum number of readings in a reason. It must stay short, because every record and message of an alarm contains it.
 */
const readingsMax = 4;
/** Maximum size of each name, string value and unit in a reason. */
const wordBytesMax = 80;
/** The values of a longer condition are not explained, because nothing else limits the CPU time that this takes. */
const conditionLengthMax = 2000;
const relations = { '<': 'below', '<=': 'at or below', '>': 'above', '>=': 'at or above' } as const;
/** The fields of a device state event that `findStateText` already describes, so that a reason must not repeat them. */
const statePaths: ReadonlySet<string> = new Set(['value.state', 'value.reason']);
/**
 * Aggregates whose result has the unit and the scale of their input, so that a threshold fits on the chart of that
 * input.
 */
const chartedKinds: ReadonlySet<string> = new Set(['avg', 'min', 'max', 'first', 'last']);
/** Aggregates whose result has the unit of their input, but not its scale. */
const summedKinds: ReadonlySet<string> = new Set(['sum', 'delta']);

/**
 * Creates the functions that explain why an alarm was raised, and read the same values from later events. The condition
 * is parsed at the first use, when it is known to be valid.
 */
export function createExplanation(rule: ExplainInput): Pick<AlarmPlan, 'explain' | 'readTracked'> {
  const { raise, roots, times, expressions } = rule;
  const [findOrigin, findPropertyModels] = [createFindOrigin(rule), createFindPropertyModels(rule.patterns)];
  const timesText = times === undefined ? '' : `, ${times.count} times in ${formatDuration(times.withinMs)}`;
  const isExplained = raise !== '' && raise.length <= conditionLengthMax;
  let ast: ASTNode | undefined;
  let compared: ReadonlyMap<string, ComparedValue> | undefined;
  const getAst = (): ASTNode => (ast ??= expressions.parse(raise));
  const getCompared = (): ReadonlyMap<string, ComparedValue> =>
    (compared ??= isExplained ? listComparedValues(getAst()) : new Map());
  const describeSilence = createDescribeSilence(rule);
  const readTracked: AlarmPlan['readTracked'] = (path, message) => {
    const value = readConditionValue(path, getCompared(), message);
    return typeof value === 'string' ? shorten(value) : value;
  };
  const explain: AlarmPlan['explain'] = (raised) => {
    const { message, waitMs = 0 } = raised;
    const durationText = waitMs > 0 ? ` for ${formatDuration(waitMs)}` : timesText;
    if (raise === '') return { reason: describeSilence(findPropertyModels(raised)) + durationText };
    const conditionValues = isExplained ? findConditionValues(getAst(), roots, message) : [];
    // An event about a device's state, such as offline, is described by its state text instead of by readings.
    const state = findStateText(message.value);
    const measurements =
      state === undefined ? conditionValues : conditionValues.filter(({ path }) => !statePaths.has(path.join('.')));
    if (measurements.length === 0) return state === undefined ? {} : { reason: shorten(state) + durationText };
    const values = measurements.slice(0, readingsMax);
    const fields = findPropertyModels(raised);
    const readings = values.map((one) => toReading(one, findOrigin(one.path), fields));
    const clauses = readings.map((one, at) => toClause(one, values[at]?.bound));
    if (state !== undefined && measurements.length < conditionValues.length) clauses.unshift(shorten(state));
    const tracked = values.map((one) => toTracked(one, getCompared()));
    return { reason: clauses.join(' and ') + durationText, readings, tracked };
  };
  return { explain, readTracked };
}

function toTracked({ path, bound }: ConditionValue, compared: ReadonlyMap<string, ComparedValue>): TrackedValue {
  // The value of the previous event has no present.
  if (path[0] === 'previous') return { path: [] };
  if (bound === undefined) return { path };
  if (compared.get(path.join())?.hasBothLimits === true) return { path, worse: 'both' };
  return { path, worse: bound.operator.startsWith('>') ? 'higher' : 'lower' };
}

/**
 * Creates the function that says what a `silent` alarm has been missing. If `where` selects events by their values, the
 * device may be sending all the time, so it is not called silent.
 */
function createDescribeSilence({ where, patterns, expressions }: ExplainInput): (fields: PropertyModels) => string {
  // In the message of a device, the fields beside `properties` say who sent it, and are no measurements.
  const isOfDevices = patterns.every((one) => /(?:^|\/)device\//.test(one));
  const listProperties = (ast: ASTNode, root: string): readonly (readonly string[])[] =>
    listFieldPaths(ast)
      .filter((path) => path[0] === root)
      .map((path) => findProperty(path) ?? (isOfDevices ? [] : path.slice(1)))
      .filter(({ length }) => length > 0);
  const analyze = (): { readonly lead: string; readonly paths: readonly (readonly string[])[] } => {
    if (where === '' || where.length > conditionLengthMax) return { lead: '', paths: [] };
    const ast = expressions.parse(where);
    const [reported, previous] = [listProperties(ast, 'value'), listProperties(ast, 'previous')];
    if (previous.length > 0) return { lead: 'no change of', paths: previous };
    return { lead: testsOnlyPresence(ast) ? 'no report of' : 'no matching report of', paths: reported };
  };
  let analysis: ReturnType<typeof analyze> | undefined;
  return (fields) => {
    const { lead, paths } = (analysis ??= analyze());
    const names = new Set(paths.map((path) => nameToText(shorten(describeProperty(path, fields).title))));
    return names.size === 0 ? 'silent' : `${lead} ${[...names].slice(0, readingsMax).join(', ')}`;
  };
}

/** Whether a condition consists only of tests such as `has(x)` and `x != null`. */
function testsOnlyPresence({ op, args }: ASTNode): boolean {
  if (op === '&&' || op === '||') return args.every((side) => testsOnlyPresence(side));
  if (op === '!=') return args[1].op === 'value' && args[1].args === null;
  return op === 'call' && args[0] === 'has';
}

/**
 * Creates the function that traces a variable path of the condition to a window aggregate, to a result of `total` (an
 * aggregate over devices), or to a property of the device.
 */
function createFindOrigin({ aggregates, total, expressions }: ExplainInput): (path: readonly string[]) => Origin {
  // Maps each result of `total` to the path of the property that it aggregates. A count has none.
  const totals = new Map(
    pairsOf(findChild(total, 'properties')).flatMap(([name, result]) =>
      pairsOf(result).map(([kind, node]) => [name, kind === 'count' ? undefined : textOf(node).split('.')] as const),
    ),
  );
  const originsByAggregate = new Map<string, Origin>();
  const readAggregate = ({ name, kind, text }: AlarmSources['aggregates'][number]): Origin => {
    const hasUnit = chartedKinds.has(kind) || summedKinds.has(kind);
    const unitPath = hasUnit ? findProperty(findFieldPath(expressions.parse(text)) ?? []) : undefined;
    const origin = { name, unitPath, chartPath: chartedKinds.has(kind) ? unitPath : undefined };
    originsByAggregate.set(name, origin);
    return origin;
  };
  return (path) => {
    const aggregate = aggregates.find(({ name }) => name === path.join());
    if (aggregate !== undefined) return originsByAggregate.get(aggregate.name) ?? readAggregate(aggregate);
    const property = findProperty(path);
    if (property === undefined) {
      return {
        // Shorten the path for display: `value.properties.x` and `value.x` give `x`, and `previous.properties.x` gives
        // `previous.x`.
        name: path.join('.').replaceAll(/(?<![\w.])value\.(?:properties\.)?|(?<=\bprevious\.)properties\./g, ''),
      };
    }
    const name = property.join('.');
    if (path[0] === 'previous') return { name: `previous ${name}`, unitPath: property };
    if (!totals.has(name)) return { unitPath: property, chartPath: property };
    const unitPath = totals.get(name);
    // A total that is named after its property, as in `watts: { sum: watts }`, gets the title of that property.
    return unitPath?.join('.') === name ? { unitPath } : { name, unitPath };
  };
}

/** Returns the path below the device's properties, or `undefined` if the variable path does not lead there. */
function findProperty([root, ...names]: readonly string[]): readonly string[] | undefined {
  if (root === 'latest') return names;
  return (root === 'value' || root === 'previous') && names[0] === 'properties' ? names.slice(1) : undefined;
}

/**
 * Creates the function that finds the property models of the product that a raised alarm is about. If all topic
 * patterns of the rule name the same product, it is that one. Otherwise the product comes from the topic of the
 * message, which the result of a window or a total may not have.
 */
function createFindPropertyModels(patterns: readonly string[]): (raised: RaiseContext) => PropertyModels {
  const products = new Set(patterns.map((one) => /^\/?device\/([^/*{,]+)\//.exec(one)?.[1]));
  const [onlyProduct] = products.size === 1 ? products : [];
  return ({ rule, message, findModel }) => {
    if (onlyProduct !== undefined) {
      return findModel?.(toClusterName(findTenant(rule), segmentToText(onlyProduct)))?.properties;
    }
    const device = findTopicDevice(rule, message.topic);
    return device === undefined ? undefined : findModel?.(nameToRef(device).product)?.properties;
  };
}

function toReading(
  { value, bound }: ConditionValue,
  { name, unitPath = [], chartPath }: Origin,
  fields: PropertyModels,
): AlarmReading {
  const { title, unit } = describeProperty(unitPath, fields);
  return {
    name: shorten(name ?? title),
    ...(chartPath && { property: chartPath.map((one) => keyToPath(one)).join('.') }),
    value: typeof value === 'string' ? shorten(value) : value,
    ...(unit !== undefined && { unit: unitToText(shorten(unit)) }),
    ...(bound && { limit: bound.limit }),
  };
}

function describeProperty(
  path: readonly string[],
  fields: PropertyModels = {},
): { title: string; unit: string | undefined } {
  let model: Pick<ValueModel, 'fields' | 'items' | 'unit'> | undefined = { fields };
  const titles: string[] = [];
  for (const name of path) {
    const fieldModel: ValueModel | undefined = model?.fields?.[name];
    titles.push(fieldModel?.title ?? name);
    model = fieldModel ?? model?.items;
  }
  return { title: titles.join('.'), unit: model?.unit };
}

function toClause({ name, value, unit }: AlarmReading, bound: ConditionValue['bound']): string {
  const clause = `${nameToText(name)} is ${readingToText(value, unit)}`;
  return bound === undefined
    ? clause
    : `${clause}, ${relations[bound.operator]} ${numberToText(bound.limit, unit !== undefined)}`;
}

function shorten(text: string): string {
  return truncateUtf8(text, wordBytesMax);
}

/** Formats a duration with `min` for minutes, because next to a measured value `15m` would be read as metres. */
function formatDuration(ms: number): string {
  return durationToText(ms).replace(/[a-z]+/, (unit) => (unit === 'm' ? ' min' : ` ${unit}`));
}
