/**
 * The forms of a rule's stages in the composer, the console's visual rule editor. A *stage* is an optional processing
 * step before the rule's actions: `total` aggregates the values of many devices, `window` collects events and computes
 * aggregates such as an average, `alarm` raises and clears an alarm, and the output stage shapes and throttles the
 * result.
 *
 * Each input is bound by its `of` prop to a `YamlCursor`, which reads and edits one field of the rule's YAML text.
 * Emptying an input normally removes its field, which `keepsEmptyField` prevents. For expressions, the composer
 * suggests the values that they can read at their position in the rule.
 */
import type { VNode } from 'preact';
import { alarmSeverities } from '../../../src/features/rules/api/rule-state.ts';
import { useComposer } from './composer-context.ts';
import { ConditionField, firstCondition } from './condition-field.tsx';
import { isNumeric } from './conditions.ts';
import { type Choice, Entries, ExpressionField, Input, OtherFields, Select, TextField, toChoices } from './inputs.tsx';
import { hasUserCondition } from './rule-guard.ts';
import type { Suggestions } from './sources.ts';
import type { YamlCursor } from './yaml-cursor.ts';

const durationSuggestions = ['30s', '1m', '5m', '15m', '1h', '1d'];

const windowKinds: readonly Choice[] = [
  ['size', 'At round times'],
  ['count', 'After a number of events'],
  ['idle', 'After a pause'],
];
const initialWindows: Readonly<Record<string, unknown>> = { size: '5m', count: { count: 20 }, idle: { idle: '30s' } };

/** Returns the name and definition of the initial aggregate of a new window. */
export function firstAggregate({ list }: Suggestions): readonly [string, unknown] {
  const numericSuggestion = list.find(({ model }) => isNumeric(model));
  return numericSuggestion === undefined ? ['count', 'count'] : ['average', { avg: numericSuggestion.expression }];
}

/** Form of the `total` stage: what it computes, and over which devices. */
export function TotalForm(): VNode {
  const total = useComposer().rule.field('total');
  return (
    <>
      <TextField label="One total for each value of the label" of={total.field('byLabel')} hint="One for all devices" />
      <TextField
        label="Leave out values older than"
        of={total.field('maxAge')}
        suggestions={durationSuggestions}
        hint="Such as 15m, or -1 for no limit"
      />
      <TextField label="A total every" of={total.field('every')} suggestions={durationSuggestions} hint="10s" />
      <Entries label="It computes" noun="result" of={total.field('properties')} newEntry={['sum', { sum: '' }]}>
        {(entry) => <TotalInputs of={entry} />}
      </Entries>
      <OtherFields of={total} known={['byLabel', 'maxAge', 'every', 'properties']} />
    </>
  );
}

const totalKinds = Object.entries({ sum: 'Sum', avg: 'Average', min: 'Minimum', max: 'Maximum', count: 'Count' });

function TotalInputs({ of }: { of: YamlCursor }): VNode {
  const [kind = 'sum'] = of.names;
  const path = of.entry(kind);
  return (
    <>
      <Select label="Function" value={kind} choices={totalKinds} onInput={(one) => of.set({ [one]: path.text })} />
      <TextField label="Of the property" of={path} keepsEmptyField isCode />
    </>
  );
}

/** Form of the `window` stage: when a window ends, and what it computes. */
export function WindowForm(): VNode {
  const { rule, suggestions: offers } = useComposer();
  const window = rule.field('window');
  const kind = window.isMap ? (['size', 'count'].find((name) => window.field(name).isGiven) ?? 'idle') : 'size';
  /**
   * Creates the input for an option of a window with a fixed `size`. Such a window may be written as a plain duration,
   * as in `window: 5m`. Typing an option expands that to a map.
   */
  const sizeOptionInput = (label: string, name: string, hint: string): VNode => (
    <Input
      label={label}
      hint={hint}
      value={window.field(name).text}
      onInput={(typed) =>
        window.isMap ? window.field(name).set(typed || undefined) : window.set({ size: window.value, [name]: typed })
      }
    />
  );
  return (
    <>
      <Select
        label="The window ends"
        value={kind}
        choices={windowKinds}
        onInput={(one) => window.set(initialWindows[one])}
      />
      {kind === 'size' ? (
        <>
          <TextField
            label="Length"
            of={window.isMap ? window.field('size') : window}
            suggestions={durationSuggestions}
            keepsEmptyField
          />
          {sizeOptionInput('A result every', 'every', 'Its length')}
          {sizeOptionInput('Time zone', 'timeZone', rule.field('timeZone').text || 'UTC')}
        </>
      ) : (
        <>
          {kind === 'count' && <TextField label="Events" of={window.field('count')} isNumber keepsEmptyField />}
          <TextField label="Pause" of={window.field('idle')} suggestions={durationSuggestions} hint="1h" />
          <TextField label="At the latest after" of={window.field('max')} suggestions={durationSuggestions} />
        </>
      )}
      <OtherFields of={window} known={kind === 'size' ? ['size', 'every', 'timeZone'] : ['count', 'idle', 'max']} />
      <Entries label="It computes" noun="result" of={rule.field('aggregate')} newEntry={firstAggregate(offers.event)}>
        {(entry) => <AggregateInputs of={entry} />}
      </Entries>
      <ConditionField
        label="Continue only if"
        of={rule.field('having')}
        phase="window"
        textIfEmpty="Every window passes."
      />
    </>
  );
}

const aggregateFunctions: readonly Choice[] = Object.entries({
  events: 'Number of events',
  avg: 'Average',
  min: 'Minimum',
  max: 'Maximum',
  sum: 'Sum',
  delta: 'Increase of a meter',
  first: 'First value',
  last: 'Last value',
  distinct: 'Different values',
  collect: 'All values',
  count: 'How often it is true',
});

/**
 * Edits one aggregate, which is written as `{ FUNCTION: EXPRESSION }` or as the plain word `count`. The select calls
 * the latter `events`, to distinguish it from the function `count`.
 */
function AggregateInputs({ of }: { of: YamlCursor }): VNode {
  const { list, hasModel } = useComposer().suggestions.event;
  const kind = of.names[0] ?? 'events';
  const input = of.entry(kind);
  const selectFunction = (one: string): void =>
    of.set(one === 'events' ? 'count' : { [one]: input.value ?? (hasModel ? list[0]?.expression : '') });
  return (
    <>
      <Select label="Function" value={kind} choices={aggregateFunctions} onInput={selectFunction} />
      {kind !== 'events' &&
        (hasModel && list.some(({ expression }) => expression === input.value) ? (
          <Select
            label="Of"
            value={input.text}
            choices={[...list.map(({ expression, label }): Choice => [expression, label]), ['', 'An expression…']]}
            onInput={(expression) => input.set(expression)}
          />
        ) : (
          <ExpressionField label="Of" of={input} phase="event" hint="value.properties.power" keepsEmptyField />
        ))}
    </>
  );
}

const alarmKinds: readonly Choice[] = [
  ['raise', 'A condition holds'],
  ['times', 'A condition holds several times'],
  ['silent', 'No event comes'],
];

/** Form of the `alarm` stage: what raises and clears the alarm. */
export function AlarmForm(): VNode {
  const { rule, suggestions: offers } = useComposer();
  const alarm = rule.field('alarm');
  const kind = ['silent', 'times'].find((name) => alarm.field(name).isGiven) ?? 'raise';
  const selectAlarmKind = (one: string): void => {
    const fields = {
      raise: one === 'silent' ? undefined : (alarm.field('raise').value ?? firstCondition(offers.window)),
      silent: one === 'silent' ? '10m' : undefined,
      times: one === 'times' ? 3 : undefined,
      within: one === 'times' ? '10m' : undefined,
      for: undefined,
    };
    for (const [name, value] of Object.entries(fields)) alarm.field(name).set(value);
  };
  // A duration without a `hint` is required, and so stays in the YAML when it is empty.
  const durationField = (label: string, name: string, hint?: string): VNode => (
    <TextField
      key={name}
      label={label}
      of={alarm.field(name)}
      hint={hint}
      suggestions={durationSuggestions}
      keepsEmptyField={hint === undefined}
    />
  );
  return (
    <>
      <Select label="Raised if" value={kind} choices={alarmKinds} onInput={selectAlarmKind} />
      <SeverityInputs of={alarm.field('severity')} />
      {kind !== 'silent' && <ConditionField label="Raise when" of={alarm.field('raise')} phase="window" isGuarded />}
      {kind === 'raise' && durationField('It must hold for', 'for', 'No time')}
      {kind === 'silent' && durationField('Time without an event', 'silent')}
      {kind === 'times' && <TextField label="How often" of={alarm.field('times')} isNumber keepsEmptyField />}
      {kind === 'times' && durationField('Within', 'within')}
      {durationField('Remind every', 'repeat', 'Never')}
      <ConditionField
        label="Clear when"
        of={alarm.field('clear')}
        phase="window"
        textIfEmpty="It clears when its cause has ended."
      />
      {kind === 'raise' && hasUserCondition(rule) && !rule.field('window').isGiven && (
        <p class="muted whole">
          An event that the condition above stops cannot clear the alarm. Let normal values pass it.
        </p>
      )}
      <OtherFields of={alarm} known={['raise', 'clear', 'for', 'times', 'within', 'silent', 'repeat', 'severity']} />
    </>
  );
}

function SeverityInputs({ of }: { of: YamlCursor }): VNode {
  const { suggestions: offers } = useComposer();
  return (
    <>
      <Select
        label="Severity"
        value={of.isMap ? 'depends' : of.text || 'warning'}
        choices={[...toChoices(alarmSeverities), ['depends', 'By conditions']]}
        onInput={(one) => of.set(one === 'depends' ? { critical: firstCondition(offers.window, true) } : one)}
      />
      {of.isMap &&
        alarmSeverities.map((name) => (
          <ConditionField
            key={name}
            label={`Severity ${name} when`}
            of={of.field(name)}
            phase="window"
            textIfEmpty="Not used."
          />
        ))}
    </>
  );
}

/** Edits a map of expressions that an action sends. */
export function ValuesField({ label, of }: { label: string; of: YamlCursor }): VNode {
  const [first] = useComposer().suggestions.action.list;
  const name = /\w+$/.exec(first?.expression ?? '')?.[0] ?? 'field';
  return (
    <Entries label={label} noun="field" of={of} newEntry={[name, first?.expression ?? 'value']}>
      {(entry) => <ExpressionField label="Expression" of={entry} phase="action" keepsEmptyField />}
    </Entries>
  );
}

/** Form of the output stage: the value that the actions receive (`select`), and how often (`every`). */
export function OutputForm(): VNode {
  const { rule } = useComposer();
  const every = rule.field('every');
  return (
    <>
      <ValuesField label="The value that actions send" of={rule.field('select')} />
      {(every.isGiven || !(rule.field('alarm').isGiven || rule.field('total').isGiven)) && (
        <TextField label="At most once in" of={every} suggestions={durationSuggestions} hint="No limit" />
      )}
    </>
  );
}
