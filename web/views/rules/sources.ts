/**
 * Works out, for the console's visual rule editor, where a rule's events come from and what its expressions can read.
 *
 * The *source* is the topic pattern in the rule's `from`, such as `/device/boiler/{device}/online`, and a *capture* is
 * a named wildcard in it, such as `{device}`. The editor suggests these values for an expression: the properties that
 * the product's model declares, the captures, the results of the rule's window, and the fields of its alarm.
 */
import type { ProductModel, ValueModel } from '../../../src/features/devices/api/product.ts';
import { alarmSeverities } from '../../../src/features/rules/api/rule-state.ts';
import { unitOf } from '../devices/model-values.ts';
import { comparisons, findCondition, literalToTyped } from './conditions.ts';
import type { YamlCursor } from './yaml-cursor.ts';

/** Labels of the kinds of device messages, keyed by topic suffix. */
export const deviceSources = {
  'message/property/report': 'Reports of devices',
  'message/event': 'Events of devices',
  'message/**': 'All messages of devices',
  online: 'Devices that come online',
  offline: 'Devices that go offline',
} as const;

/** The parts of a topic pattern that selects device messages. An empty product or event matches all. */
export interface DeviceSource {
  readonly kind: string;
  readonly product: string;
  readonly event: string;
}

/** Parses a topic pattern. Returns `undefined` if it is not one that `sourceToPattern` produces. */
export function findDeviceSource(from: unknown): DeviceSource | undefined {
  // Matches `/device/PRODUCT/{device}/KIND`. The groups are a literal product name, the kind `message/event` with a
  // literal event name, and any other kind.
  const devicePattern =
    /^\/device\/(?:\{product\}|([^/*{,+#]+))\/\{device\}\/(?:(message\/event)\/(?:\{event\}|([^/*{,+#]+))|(.+))$/;
  const [, product = '', eventKind, event = '', otherKind] =
    (typeof from === 'string' && devicePattern.exec(from)) || [];
  const kind = eventKind ?? otherKind ?? '';
  if (!Object.hasOwn(deviceSources, kind) || otherKind === 'message/event') return undefined;
  return { kind, product: segmentToName(product), event: segmentToName(event) };
}

/** The inverse of `findDeviceSource`. */
export function sourceToPattern({ kind, product, event }: DeviceSource): string {
  const suffix = kind === 'message/event' ? `${kind}/${nameToSegment(event) || '{event}'}` : kind;
  return `/device/${nameToSegment(product) || '{product}'}/{device}/${suffix}`;
}

function nameToSegment(name: string): string {
  return name.replaceAll(/[/*{},+#%]/g, (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`);
}

function segmentToName(segment: string): string {
  return segment.replaceAll(/%([\dA-F]{2})/g, (_, code: string) => String.fromCodePoint(Number.parseInt(code, 16)));
}

/** Returns the capture names, such as `device` for `{device}`, that occur in every pattern. */
export function capturesOf(from: unknown): string[] {
  const lists = [from].flat().map((one) => (typeof one === 'string' && one.match(/(?<=\{)\w+(?=\})/g)) || []);
  return (lists[0] ?? []).filter((name) => lists.every((list) => list.some((one) => one === name)));
}

/**
 * Returns the patterns whose captures the steps can use. A rule with a `total`, which aggregates the values of many
 * devices, generates its own events, and those have no captures.
 */
export function eventPatternsOf(rule: YamlCursor): unknown {
  return rule.field('total').isGiven ? undefined : rule.field('from').value;
}

/**
 * Returns the default key expression, which gives each device its own alarm or window. It joins the captures, because
 * an id is unique only within its product.
 */
export function defaultKeyOf(from: unknown): string | undefined {
  const names = capturesOf(from).filter((name) => name !== 'event');
  return names.length === 0 ? undefined : names.join(' + "/" + ');
}

/** A value that an expression can read, offered to the user as a suggestion. */
export interface Suggestion {
  readonly expression: string;
  readonly label: string;
  readonly model: ValueModel | undefined;
}

/** The values that the expressions of one phase can read. */
export interface Suggestions {
  readonly list: readonly Suggestion[];
  /** Prefix for a field name that the user types, such as `value.properties.`. */
  readonly base: string;
  /** False if no model describes the event, so it may have fields that are not in `list`. */
  readonly hasModel: boolean;
}

/**
 * The position of an expression in a rule. `window` adds the aggregates to the values of `event`, and `action` adds the
 * alarm.
 */
export type Phase = 'event' | 'window' | 'action';

const fieldSuggestionsMax = 500;
const textModel = { type: 'text' } as const;

/** Returns the values that a rule can read in a phase, the most useful first. */
export function listSuggestions(rule: YamlCursor, products: readonly ProductModel[], phase: Phase): Suggestions {
  const total = rule.field('total');
  const { base, declaredFields } = total.isGiven
    ? findTotalFields(total)
    : findEventFields(rule.field('from'), products);
  const captures = capturesOf(eventPatternsOf(rule)).map((name) =>
    toSuggestion(name, name === 'device' ? 'Device id' : name, textModel),
  );
  const list = [
    ...(phase === 'event' ? [] : aggregatesOf(rule)),
    ...declaredFields.slice(0, fieldSuggestionsMax),
    ...(phase === 'action' && rule.field('alarm').isGiven ? alarmSuggestions : []),
    ...captures,
  ];
  return { list, base: `${base}.`, hasModel: declaredFields.length > 0 };
}

function findTotalFields(total: YamlCursor): { base: string; declaredFields: Suggestion[] } {
  const models = total.field('properties').names.map((name) => [name, { type: 'number' }] as const);
  return {
    base: 'value.properties',
    declaredFields: fieldsToSuggestions('value.properties', '', Object.fromEntries(models)),
  };
}

/**
 * Returns the expression under which an event has its fields, such as `value.properties`, and a suggestion for each
 * field that the product's model declares. A model is only used if the rule has a single pattern.
 */
function findEventFields(
  from: YamlCursor,
  products: readonly ProductModel[],
): { base: string; declaredFields: Suggestion[] } {
  const [first = '', ...others] = from.items.map((item) => item.text);
  const [, product = '', suffix = ''] = /^\/device\/([^/]+)\/[^/]+\/message\/(.*)/.exec(first) ?? [];
  if (suffix === '') return { base: 'value', declaredFields: [] };
  const model = others.length === 0 ? products.find(({ name }) => name === segmentToName(product)) : undefined;
  if (!suffix.startsWith('event/')) {
    return { base: 'value.properties', declaredFields: fieldsToSuggestions('value.properties', '', model?.properties) };
  }
  const data = model?.events?.[segmentToName(suffix.slice('event/'.length))]?.data;
  return { base: 'value.data', declaredFields: data === undefined ? [] : modelToSuggestions('value.data', '', data) };
}

const alarmSuggestions = [
  toSuggestion('alarm.change', 'Change of the alarm', {
    type: 'text',
    oneOf: ['raised', 'cleared', 'repeated', 'escalated', 'severity', 'seen'],
  }),
  toSuggestion('alarm.active', 'Alarm active', { type: 'boolean' }),
  toSuggestion('alarm.severity', 'Severity of the alarm', { type: 'text', oneOf: alarmSeverities }),
];

function aggregatesOf(rule: YamlCursor): Suggestion[] {
  if (!rule.field('window').isGiven) return [];
  const aggregate = rule.field('aggregate');
  return (aggregate.isGiven ? aggregate.names : ['count']).map((name) => {
    const isNumber = !/^(?:first|last|distinct|collect)$/.test(aggregate.entry(name).names[0] ?? '');
    return toSuggestion(name, `${name} (window)`, isNumber ? { type: 'number' } : undefined);
  });
}

function fieldsToSuggestions(base: string, labelPrefix: string, fields: ValueModel['fields'] = {}): Suggestion[] {
  return Object.entries(fields).flatMap(([name, model]) => {
    const isIdentifier = /^[A-Za-z_]\w*$/.test(name) && !/^(?:in|true|false|null)$/.test(name);
    return modelToSuggestions(
      isIdentifier ? `${base}.${name}` : `${base}[${JSON.stringify(name)}]`,
      labelPrefix + (model.title ?? name),
      model,
    );
  });
}

function modelToSuggestions(expression: string, label: string, model: ValueModel): Suggestion[] {
  if (model.fields !== undefined) return fieldsToSuggestions(expression, label && `${label} › `, model.fields);
  return [toSuggestion(expression, label || 'Data of the event', model)];
}

function toSuggestion(expression: string, label: string, model: ValueModel | undefined): Suggestion {
  return { expression, label, model };
}

/** Describes a simple condition in words. Returns any other expression unchanged. */
export function conditionToWords(expression: string, { list, base }: Suggestions): string {
  const condition = findCondition(expression);
  const words = condition?.clauses.map(({ field, comparison, literal }) => {
    const suggestion = list.find((one) => one.expression === field);
    const verb = Object.entries(comparisons).find(([sign]) => sign === comparison)?.[1];
    const value = comparison === 'has' ? [] : [literalToTyped(literal) || '…', unitOf(suggestion?.model) ?? []].flat();
    return [suggestion?.label ?? field.replace(base, ''), verb, ...value].join(' ');
  });
  return words?.join(condition?.join === '||' ? ' or ' : ' and ') ?? expression;
}
