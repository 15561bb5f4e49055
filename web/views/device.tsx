import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { DevicePoint } from '../../src/features/devices/api.js';
import { address } from '../data/addresses.js';
import { post, useApi } from '../data/api.js';
import type { Point } from '../data/cluster.js';
import { readValue, timeToText } from '../data/format.js';
import { linkWith, parameter } from '../data/place.js';
import { Badge, Card, Notice, Show, Text, Value } from '../ui/basics.js';
import { Chart } from '../ui/chart.js';
import { Action, Filter } from '../ui/forms.js';
import { Table } from '../ui/table.js';

/** One device with its latest values, history and log. */
export function Device({ device, mayChange }: { device: string; mayChange: boolean }): VNode {
  const info = useApi(address('devices/get', { device }));
  const [answer, setAnswer] = useState('');
  const actions = (
    <>
      <Action
        label="Send a command"
        question={`The command goes to ${device}.`}
        fields={[
          { name: 'name', label: 'Command', isRequired: true },
          { name: 'input', label: 'Input as JSON', hint: '{"on": true}' },
        ]}
        run={async ({ name = '', input = '' }) =>
          setAnswer(
            `${name}: ${JSON.stringify(await post('devices/command', { device, name, input: readValue(input) }))}`,
          )
        }
      />
      <Action
        label="Disconnect"
        isDangerous
        question={`This ends the connection of ${device}. It may connect again.`}
        run={() => post('devices/kick', { device })}
      />
    </>
  );
  return (
    <>
      <a href={linkWith({ device: '', range: '', property: '' })}>← All devices</a>
      <Card title={device} tools={mayChange && actions}>
        <Notice tone="info" text={answer} />
        <Show of={info}>
          {(data) => (
            <Table
              name="State"
              rows={[data]}
              columns={[
                ['State', ({ state, disabled }) => <Badge of={disabled === true ? 'disabled' : state} />],
                ['Since', ({ sinceMs }) => timeToText(sinceMs)],
                ['Reason', ({ reason }) => reason],
                ['Node', ({ node }) => node],
                ['Behind', ({ via, edge }) => via ?? edge],
                ['Labels', ({ labels }) => labels && <Value of={labels} />],
                ['Waiting commands', ({ kept }) => kept?.map(({ name }) => name).join(', ')],
              ]}
            />
          )}
        </Show>
      </Card>
      <Values device={device} />
      <History device={device} />
      <Log device={device} />
    </>
  );
}

function Values({ device }: { device: string }): VNode {
  const values = useApi(address('devices/read', { device }), 2000);
  return (
    <Card title="Latest values">
      <Show of={values}>
        {({ properties, timesMs }) => (
          <Table
            name="Latest values"
            rows={Object.keys(properties).toSorted()}
            empty="The device has reported nothing."
            columns={[
              ['Property', (name) => name],
              ['Value', (name) => <Value of={properties[name]} />, 'wide'],
              ['Reported', (name) => timeToText(timesMs[name]), 'right'],
            ]}
          />
        )}
      </Show>
    </Card>
  );
}

function Log({ device }: { device: string }): VNode {
  const log = useApi(address('devices/log', { device }));
  return (
    <Card title="Log">
      <Show of={log}>
        {(entries) => (
          <Table
            name="Log"
            rows={entries.toReversed()}
            columns={[
              ['Time', ({ timeMs }) => timeToText(timeMs)],
              ['What', ({ kind }) => <Badge of={kind} />],
              ['Node', ({ node }) => node],
              ['Details', ({ text }) => text, 'wide'],
            ]}
          />
        )}
      </Show>
    </Card>
  );
}

/** Each range with the time that one point stands for. */
const ranges = new Map([
  ['5m', '1s'],
  ['1h', '15s'],
  ['24h', '5m'],
  ['7d', '1h'],
]);
const chartsMax = 12;

function History({ device }: { device: string }): VNode {
  const from = parameter('range') || '5m';
  const loaded = useApi(
    address('devices/history', { device, from, every: ranges.get(from) }),
    from === '5m' ? 5000 : 0,
  );
  return (
    <>
      <div class="top">
        <h2>History</h2>
        <div class="row">
          {[...ranges.keys()].map((range) => (
            <a key={range} class="button" aria-current={range === from} href={linkWith({ range })}>
              {range}
            </a>
          ))}
        </div>
      </div>
      <Show of={loaded}>
        {({ points, hint }) => {
          const series = [...toSeries(points)].filter(([name]) => name.includes(parameter('property')));
          if (series.length === 0 && parameter('property') === '') {
            return (
              <p class="card empty">
                <Text of={hint ?? 'The device has reported no numbers in this time.'} max={500} />
              </p>
            );
          }
          return (
            <>
              {(series.length > chartsMax || parameter('property') !== '') && (
                <Filter
                  fields={[{ name: 'property', label: `Property contains (the first ${chartsMax} are drawn)` }]}
                />
              )}
              <div class="columns">
                {series.slice(0, chartsMax).map(([name, own]) => (
                  <Chart key={name} title={name} points={own} />
                ))}
              </div>
            </>
          );
        }}
      </Show>
    </>
  );
}

function toSeries(points: readonly DevicePoint[]): ReadonlyMap<string, readonly Point[]> {
  const series = new Map<string, Point[]>();
  for (const { timeMs, properties } of points) {
    for (const [name, value] of Object.entries(properties)) {
      if (typeof value !== 'number' && typeof value !== 'boolean') continue;
      if (!series.has(name)) series.set(name, []);
      series.get(name)?.push([timeMs, Number(value)]);
    }
  }
  return series;
}
