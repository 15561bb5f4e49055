import type { VNode } from 'preact';
import { useId, useState } from 'preact/hooks';
import { address } from '../../data/addresses.ts';
import { get } from '../../data/api.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { linkTo, linkWith, parameter } from '../../data/routing.ts';
import { useLoad } from '../../data/use-load.ts';
import { NextStep, Notice, Text } from '../../ui/basics.tsx';
import { Chip, HistoryCharts } from './history-charts.tsx';
import { devicesMax, joinNames, splitNames } from './history-series.ts';

const suggestionsMax = 12;

/** The History page, which compares the readings of several devices. */
export function History({ session }: ViewProps): VNode {
  const requestedDevices = splitNames(parameter('devices'));
  const devices = requestedDevices.slice(0, devicesMax);
  return (
    <HistoryCharts devices={devices} showsPastAlarms={session.view.includes('alarms')}>
      <DeviceChoice devices={devices} mayAdd={session.manage.includes('devices')} />
      <Notice
        tone="info"
        text={
          requestedDevices.length > devicesMax
            ? `Only the first ${devicesMax} of ${requestedDevices.length} devices are drawn.`
            : ''
        }
      />
    </HistoryCharts>
  );
}

function selectDevices(devices: readonly string[]): void {
  location.hash = linkWith({ devices: joinNames(devices) });
}

async function findDevices(search: string): Promise<readonly string[]> {
  const page = await get(address('devices', { search, limit: suggestionsMax + devicesMax }));
  return page.devices.map(({ device }) => device);
}

function DeviceChoice({ devices, mayAdd }: { devices: readonly string[]; mayAdd: boolean }): VNode {
  const id = useId();
  const [typed, setTyped] = useState('');
  const search = typed.trim();
  const found = useLoad(search, () => findDevices(search), devices.length === 0 ? 5000 : 0);
  const suggestions = (found.data ?? []).filter((one) => !devices.includes(one)).slice(0, suggestionsMax);
  const isFull = devices.length >= devicesMax;
  const add = (device: string | undefined): void => {
    if (device === undefined || isFull) return;
    selectDevices([...devices, device]);
    setTyped('');
    document.getElementById(id)?.focus();
  };
  if (devices.length === 0 && search === '' && !found.isStale && found.data?.length === 0) {
    const action = mayAdd ? { label: 'Add a device', href: linkTo('devices') } : undefined;
    return (
      <NextStep text="There is no device yet. When one reports numbers, you can draw them here." action={action} />
    );
  }
  const showsSuggestions = search !== '' || devices.length === 0;
  return (
    <>
      <form
        class="filter"
        onSubmit={(event) => {
          event.preventDefault();
          if (!found.isStale) add(suggestions.find((one) => one === search) ?? suggestions[0]);
        }}
      >
        <div class="field narrow">
          <label for={id}>Add a device</label>
          <input
            id={id}
            type="search"
            value={typed}
            placeholder="A part of its name"
            autocomplete="off"
            spellcheck={false}
            onInput={({ currentTarget }) => setTyped(currentTarget.value)}
          />
        </div>
        {devices.map((one, colour) => (
          <Chip
            key={one}
            name={one}
            colour={colour}
            remove={() => selectDevices(devices.filter((other) => other !== one))}
          />
        ))}
      </form>
      <Notice text={found.error} />
      {showsSuggestions &&
        (isFull ? (
          <Notice tone="info" text={`A chart has at most ${devicesMax} devices. Remove one first.`} />
        ) : (
          <Suggestions offers={suggestions} isStale={found.isStale} add={add} />
        ))}
      {devices.length === 0 && (
        <p class="muted">Choose up to {devicesMax} devices. Each property gets a chart, with a line for each device.</p>
      )}
    </>
  );
}

function Suggestions({
  offers,
  isStale,
  add,
}: {
  offers: readonly string[];
  isStale: boolean;
  add: (device: string) => void;
}): VNode {
  return (
    <div class="row" role="group" aria-label="Devices to add" aria-busy={isStale ? true : undefined}>
      {offers.map((one) => (
        <button key={one} class="choice-chip" onClick={() => add(one)}>
          <span aria-hidden="true">+</span> <Text of={one} max={60} />
        </button>
      ))}
      {offers.length === 0 && !isStale && <span class="muted">No further device has such a name.</span>}
    </div>
  );
}
