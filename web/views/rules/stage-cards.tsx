/**
 * The cards of a rule's stages in the composer, the console's visual rule editor. A *stage* is an optional processing
 * step between the rule's source and its actions: `total` aggregates the values of many devices, `where` filters
 * events, `window` collects them over time, `alarm` raises and clears an alarm, and `output` shapes and throttles the
 * result.
 *
 * The composer generates checks for missing fields at the start of `where`. The Condition card shows and edits only the
 * rest, the user's *own* condition.
 */
import type { VNode } from 'preact';
import { valueAt } from '../../forms/yaml-edit.ts';
import { type ComposerState, useComposer } from './composer-context.ts';
import { ConditionField, firstCondition } from './condition-field.tsx';
import { RemoveButton } from './inputs.tsx';
import { hasUserCondition, userConditionOf, setUserCondition } from './rule-guard.ts';
import { conditionToWords, eventPatternsOf, defaultKeyOf } from './sources.ts';
import { YamlCursor, valueToLine } from './yaml-cursor.ts';
import { AlarmForm, firstAggregate, OutputForm, TotalForm, WindowForm } from './stage-forms.tsx';
import { StepCard } from './step-card.tsx';
import { countAction, countStage, type Sample, type StepCounts } from './step-counts.ts';
import { addWindow, detachAlarmFromWindow, readsLastEvent } from './window-alarm.ts';

interface StageKind {
  readonly id: 'total' | 'where' | 'window' | 'alarm' | 'output';
  readonly title: string;
  readonly tone: 'warn' | 'bad' | 'info';
  /** The top-level fields of the rule's YAML that belong to the stage. */
  readonly fields: readonly string[];
  /** Set if the stage keeps separate state for each value of the rule's `each`, usually for each device. */
  readonly hasState?: true;
  readonly Form: () => VNode;
  /** Sets the initial fields of a new stage. If undefined, the stage can be added only in the YAML. */
  readonly create?: (composer: ComposerState) => void;
  readonly describe: (composer: ComposerState) => string;
}

/** The stages between the source and the actions, in the order in which a node runs them. */
export const stageKinds: readonly StageKind[] = [
  {
    id: 'total',
    title: 'Total',
    tone: 'info',
    fields: ['total'],
    Form: TotalForm,
    describe: ({ rule }) => {
      const total = rule.field('total');
      const label = total.field('byLabel').text;
      return joinWords([total.field('properties').names.join(', '), label ? `by ${label}` : 'of all devices']);
    },
  },
  {
    id: 'where',
    title: 'Condition',
    tone: 'warn',
    fields: ['where'],
    Form: WhereForm,
    create: ({ rule, suggestions: offers }) => setUserCondition(rule, firstCondition(offers.event, true)),
    describe: ({ rule, suggestions: offers }) => conditionToWords(userConditionOf(rule), offers.event),
  },
  {
    id: 'window',
    title: 'Window',
    tone: 'warn',
    fields: ['window', 'aggregate', 'having'],
    hasState: true,
    Form: WindowForm,
    create: ({ rule, suggestions: offers }) => addWindow(rule, firstAggregate(offers.event)),
    describe: ({ rule, suggestions: offers }) =>
      joinWords([
        describeWindow(rule.field('window')),
        rule.field('aggregate').names.join(', '),
        conditionToWords(rule.field('having').text, offers.window),
      ]),
  },
  {
    id: 'alarm',
    title: 'Alarm',
    tone: 'bad',
    fields: ['alarm'],
    hasState: true,
    Form: AlarmForm,
    create: ({ rule, suggestions: offers }) => rule.field('alarm').set({ raise: firstCondition(offers.window) }),
    describe: describeAlarm,
  },
  {
    id: 'output',
    title: 'Output',
    tone: 'info',
    fields: ['select', 'every'],
    Form: OutputForm,
    create: ({ rule, suggestions: { action } }) => {
      const expression = action.list[0]?.expression ?? 'value';
      rule.field('select').set({ [/\w+$/.exec(expression)?.[0] ?? 'field']: expression });
    },
    describe: ({ rule }) => {
      const [select, every] = [rule.field('select'), rule.field('every').text];
      return joinWords([select.names.join(', ') || select.text, every && `at most once in ${every}`]);
    },
  },
];

function WhereForm(): VNode {
  const { rule } = useComposer();
  const part = { text: userConditionOf(rule), set: (text: string | undefined) => setUserCondition(rule, text) };
  return <ConditionField label="Continue only if" of={rule.field('where')} part={part} phase="event" />;
}

function describeWindow(window: YamlCursor): string {
  const text = (name: string): string => window.field(name).text;
  return joinWords([
    window.isMap ? text('size') : window.text,
    text('every') && `every ${text('every')}`,
    text('count') && `${text('count')} events`,
    text('idle') && `until a pause of ${text('idle')}`,
    text('max') && `at most ${text('max')}`,
  ]);
}

function describeAlarm({ rule, suggestions: offers }: ComposerState): string {
  const alarm = rule.field('alarm');
  const text = (name: string): string => alarm.field(name).text;
  return joinWords([
    text('silent') ? `No event for ${text('silent')}` : conditionToWords(text('raise'), offers.window),
    text('for') && `for ${text('for')}`,
    text('times') && `${text('times')} times in ${text('within')}`,
    alarm.field('severity').names.join(', ') || text('severity') || 'warning',
  ]);
}

function joinWords(parts: readonly string[]): string {
  return parts.filter(Boolean).join(' · ');
}

const lastEventWarning =
  'This alarm reads only the last event of each window. To judge the whole window, compare one of its results.';

/** The card of a stage or, if the rule does not have the stage, the button that adds it. */
export function StageItem({ kind }: { kind: StageKind }): VNode | null {
  const composer = useComposer();
  const { rule, openCardId: open, setOpenCardId: setOpen, announce } = composer;
  const { id, title, tone, Form } = kind;
  const fields = kind.fields.map((name) => rule.field(name));
  const noun = title.toLowerCase();
  const add = (): void => {
    if (kind.hasState && !rule.field('each').isGiven) rule.field('each').set(defaultKeyOf(eventPatternsOf(rule)));
    kind.create?.(composer);
    setOpen(id);
    announce(`The ${noun} is added.`, id);
  };
  const remove = (): void => {
    if (id === 'window') detachAlarmFromWindow(rule);
    if (id === 'where') setUserCondition(rule, undefined);
    else for (const field of fields) field.set(undefined);
    setOpen('');
    announce(`The ${noun} is removed.`, id);
  };
  const isShown = id === 'where' ? hasUserCondition(rule) : fields.some(({ isGiven }) => isGiven);
  if (open !== id && !isShown) {
    // A rule with a schedule (`at`) has no incoming events, so it is not offered a window or an alarm.
    return kind.create === undefined || (kind.hasState && rule.field('at').isGiven) ? null : (
      <li class="missing">
        <button class="add" data-focus={id} onClick={add}>
          Add {noun}
        </button>
      </li>
    );
  }
  return (
    <li>
      <StepCard
        {...{ id, title, tone, fields }}
        summary={kind.describe(composer)}
        counts={findCounts(kind, composer)}
        tools={<RemoveButton what={noun} run={remove} />}
        below={id === 'alarm' && readsLastEvent(rule) && <p class="step-fault">{lastEventWarning}</p>}
      >
        <Form />
      </StepCard>
    </li>
  );
}

function toAlarmChangeSample(sample: Sample): Sample {
  return { ...sample, outcome: valueToLine(valueAt(sample.value, ['change'])) || sample.outcome };
}

/** Returns the live counts of a stage, if the running version of the rule also has that stage. */
function findCounts({ id, fields }: StageKind, { running }: ComposerState): StepCounts | undefined {
  if (running === undefined || id === 'total') return undefined;
  const { value, tally } = running;
  const rule = new YamlCursor(value, () => undefined);
  if (!fields.some((name) => rule.field(name).isGiven)) return undefined;
  const counts = countStage(tally, id === 'window' && rule.field('alarm').isGiven ? 'windowOfAlarm' : id);
  // Show the changes of the alarm as the samples of its card. A rule without a `to` action of its own publishes each
  // change through an implicit one, so take the samples that nodes report for the step `to`.
  const usesImplicitToSamples = id === 'alarm' && valueAt(value, ['to']) === undefined;
  return usesImplicitToSamples
    ? { ...counts, samples: countAction(tally, 'to').samples.map(toAlarmChangeSample) }
    : counts;
}
