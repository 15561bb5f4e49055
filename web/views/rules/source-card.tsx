import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { useComposer } from './composer-context.ts';
import { type Choice, ExpressionField, Input, Select, TextField, StringListField } from './inputs.tsx';
import { type DeviceSource, deviceSources, findDeviceSource, sourceToPattern, defaultKeyOf } from './sources.ts';
import { StepCard } from './step-card.tsx';
import { countStage } from './step-counts.ts';

/**
 * The fields of a rule that the Source card edits. `from` has the topic patterns, and `at` and `timeZone` a cron
 * schedule instead. `each` is the expression whose value (the key) separates alarms and windows, such as one for each
 * device. `time` reads an event's own timestamp, and `late` is how long to wait for older events.
 */
export const sourceFields = ['from', 'at', 'timeZone', 'each', 'time', 'late'];

const kinds: readonly Choice[] = [...Object.entries(deviceSources), ['topic', 'Any topic'], ['at', 'A schedule']];

/**
 * The first card of the console's visual rule editor, which selects the events or the schedule that trigger a rule. Its
 * inputs edit the rule's YAML text directly.
 */
export function SourceCard(): VNode {
  const { rule, running } = useComposer();
  const [from, at] = [rule.field('from'), rule.field('at')];
  const source = findDeviceSource(from.value);
  const kindLabel = kinds.find(([kind]) => kind === source?.kind)?.[1];
  const deviceSummary =
    source && [kindLabel, source.product || 'all products', source.event].filter(Boolean).join(' · ');
  return (
    <StepCard
      id="source"
      title="Source"
      tone="info"
      summary={at.isGiven ? `At ${at.text} ${rule.field('timeZone').text}` : (deviceSummary ?? from.text)}
      fields={sourceFields.map((name) => rule.field(name))}
      counts={running && countStage(running.tally, at.isGiven ? 'at' : 'from')}
    >
      <SourceForm />
    </StepCard>
  );
}

function SourceForm(): VNode {
  const { rule } = useComposer();
  const [from, at, each] = [rule.field('from'), rule.field('at'), rule.field('each')];
  // A `total`, which aggregates the values of many devices, accepts only reports and defines its own key and time.
  const hasTotal = rule.field('total').isGiven;
  const deviceSource = findDeviceSource(from.value);
  const [prefersTopic, setPrefersTopic] = useState(deviceSource === undefined);
  const source = prefersTopic ? undefined : deviceSource;
  const setSource = (parts: Partial<DeviceSource>): void => {
    const pattern = sourceToPattern({
      kind: 'message/property/report',
      product: '',
      event: '',
      ...deviceSource,
      ...parts,
    });
    from.set(pattern);
    // If `each` was the default for the old pattern, it follows the new one. The cursors still return the values from
    // before this edit.
    if (each.isGiven && each.value === defaultKeyOf(from.value)) each.set(defaultKeyOf(pattern));
  };
  const selectSourceKind = (kind: string): void => {
    setPrefersTopic(kind === 'topic');
    at.set(kind === 'at' ? '0 7 * * *' : undefined);
    if (kind === 'at') for (const name of ['from', 'each', 'time', 'late']) rule.field(name).set(undefined);
    else if (kind === 'topic') from.set(from.value ?? '');
    else setSource({ kind });
    // When a schedule is removed, its time zone goes too, unless a window still uses it.
    if (at.isGiven && !rule.field('window').isGiven) rule.field('timeZone').set(undefined);
  };
  return (
    <>
      <Select
        label="Starts with"
        value={at.isGiven ? 'at' : (source?.kind ?? 'topic')}
        choices={hasTotal ? kinds.filter(([kind]) => kind === 'message/property/report' || kind === 'topic') : kinds}
        onInput={selectSourceKind}
      />
      {at.isGiven && <TextField label="Times (cron)" of={at} suggestions={schedules} keepsEmptyField isCode />}
      {(at.isGiven || rule.field('timeZone').isGiven) && (
        <TextField
          label="Time zone"
          of={rule.field('timeZone')}
          hint="UTC"
          suggestions={Intl.supportedValuesOf('timeZone')}
        />
      )}
      {!at.isGiven && (
        <>
          {source === undefined ? (
            <StringListField label="Topic pattern" of={from} hint="/orders/{order}/paid" />
          ) : (
            <DeviceInputs source={source} onInput={setSource} />
          )}
          <details class="whole" hidden={hasTotal}>
            <summary>Key and time</summary>
            <div class="step-fields">
              <ExpressionField label="One alarm or window for each" of={each} phase="event" hint="One for all events" />
              <TextField
                label="Time of an event"
                of={rule.field('time')}
                hint="Its arrival"
                suggestions={['value.timeMs']}
                isCode
              />
              <TextField label="Wait for late events" of={rule.field('late')} hint="5s" />
            </div>
          </details>
        </>
      )}
    </>
  );
}

const schedules = ['*/5 * * * *', '0 * * * *', '0 7 * * *', '0 7 * * 1-5', '0 0 1 * *'];

function DeviceInputs({
  source,
  onInput,
}: {
  source: DeviceSource;
  onInput: (parts: Partial<DeviceSource>) => void;
}): VNode {
  const { products } = useComposer();
  const events = Object.entries(products.find(({ name }) => name === source.product)?.events ?? {});
  return (
    <>
      <NameChoice
        label="Product"
        all="All products"
        value={source.product}
        choices={products.map(({ name, title }) => [name, title ?? name])}
        onInput={(product) => onInput({ product, event: '' })}
      />
      {source.kind === 'message/event' && (
        <NameChoice
          label="Event"
          all="All events"
          value={source.event}
          choices={events.map(([name, { title }]) => [name, title ?? name])}
          onInput={(event) => onInput({ event })}
        />
      )}
    </>
  );
}

/** A select for a name, or a free input if the models offer no choices. */
function NameChoice({ all, choices, ...props }: Parameters<typeof Select>[0] & { all: string }): VNode {
  return choices.length === 0 ? (
    <Input {...props} hint={all} />
  ) : (
    <Select {...props} choices={[['', all], ...choices]} />
  );
}
