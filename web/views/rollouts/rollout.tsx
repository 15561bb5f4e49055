import type { VNode } from 'preact';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { RolloutDeviceState, RolloutStatus } from '../../../src/features/rollouts/api.ts';
import { address } from '../../data/addresses.ts';
import { post, useApi } from '../../data/api.ts';
import { numberToText, timeToText } from '../../data/format.ts';
import { linkTo, linkWith, parameter } from '../../data/routing.ts';
import { Card, Figures, Link, Losses, Notice, Show } from '../../ui/basics.tsx';
import { Action } from '../../ui/forms.tsx';
import { Pages, Table } from '../../ui/table.tsx';
import { countOpen, Progress, StackedBar, StateBadge } from './rollout-progress.tsx';

interface RolloutProps {
  readonly status: RolloutStatus;
  readonly session: SessionInfo;
}

const states: readonly RolloutDeviceState[] = [
  'failed',
  'ordered',
  'downloading',
  'installing',
  'waiting',
  'absent',
  'done',
  'skipped',
];

/**
 * The console page of one rollout, with its progress and the buttons to pause, resume, retry and cancel it. A rollout
 * updates the firmware of many devices in stages called waves. An *order* is the message that makes one device update,
 * and it is open until the update has succeeded or failed.
 *
 * A rollout is `halted` when too many devices have failed. A device without an order is `waiting`, or `absent` if it is
 * offline.
 */
export function Rollout(props: RolloutProps): VNode {
  const { name, product, version, file, state, reason, devices, startedMs } = props.status;
  return (
    <>
      <Card
        title={name}
        note={`Version ${version} for ${product}, from the file ${file}. Started ${timeToText(startedMs)}.`}
        tools={<Controls {...props} />}
      >
        <Notice
          tone={state === 'halted' ? 'bad' : 'info'}
          text={reason && `${state === 'halted' ? 'Halted' : 'Note'}: ${reason}.`}
        />
        <div class="stack">
          <Progress of={props.status} />
        </div>
      </Card>
      <Figures
        of={[
          ['State', <StateBadge key="state" of={state} />],
          ['Done', devices.done],
          ['Updating', countOpen(props.status)],
          ['Failed', <Losses key="failed" of={devices.failed} />],
          ['Waiting', devices.waiting + devices.absent, `${numberToText(devices.absent)} of them are absent`],
          ['Skipped', devices.skipped],
        ]}
      />
      <Waves status={props.status} />
      <Devices {...props} />
    </>
  );
}

function Controls({ status: { name, state, devices }, session }: RolloutProps): VNode {
  const mayControl = session.manage.includes('devices') && state !== 'cancelled';
  const mayEdit = session.manage.includes('resources');
  const remove = async (): Promise<void> => {
    await post('resources/delete', { ids: [`rollout/${name}`] });
    location.hash = linkTo('rollouts');
  };
  return (
    <>
      {mayControl && state === 'running' && (
        <Action
          label="Pause"
          question={`No more orders of ${name} are sent. Devices that have one continue.`}
          run={() => post('rollouts/pause', { name })}
        />
      )}
      {mayControl && state !== 'running' && (
        <Action
          label="Resume"
          question={
            state === 'done' ? `${name} looks for new devices, and updates them.` : `${name} sends orders again.`
          }
          run={() => post('rollouts/resume', { name })}
        />
      )}
      {mayControl && devices.failed > 0 && (
        <Action
          label="Retry the failed"
          question={`All failed devices of ${name} wait for a new order. This does not end a pause or a halt.`}
          run={() => post('rollouts/retry', { name })}
        />
      )}
      {mayControl && state !== 'done' && (
        <Action
          label="Cancel the rollout"
          isDangerous
          question={`This ends ${name} for good. Devices that have an order continue.`}
          run={() => post('rollouts/cancel', { name })}
        />
      )}
      {mayEdit && (
        <a class="button" href={linkTo('resources', { id: `rollout/${name}` })}>
          Edit
        </a>
      )}
      {mayEdit && (state === 'done' || state === 'cancelled') && (
        <Action
          label="Delete"
          isDangerous
          question={`This deletes ${name} with the results of its devices. The file stays.`}
          run={remove}
        />
      )}
    </>
  );
}

function Waves({ status }: { status: RolloutStatus }): VNode {
  // Waves are numbered from 1. `byWave` has the size of each wave, and the number of orders that it has sent.
  const { byWave, wave: currentWave, waves: waveCount, state } = status;
  const stateOf = (number: number): VNode | string => {
    if (number === currentWave && state !== 'done') return <StateBadge of={state} />;
    if (number <= currentWave) return 'ended';
    return state === 'done' || state === 'cancelled' ? 'not begun' : 'to come';
  };
  return (
    <Card
      title="Waves"
      note={`Wave ${currentWave} of ${waveCount}. The next one begins when all orders of a wave have ended.`}
    >
      <Table
        name="Waves"
        rows={byWave.map(({ size, ordered }, index) => ({ size, ordered, number: index + 1 }))}
        empty="The rollout has no waves."
        columns={[
          ['Wave', ({ number }) => number],
          ['State', ({ number }) => stateOf(number)],
          [
            'Orders',
            ({ number, size, ordered }) => {
              const openOrders = number === currentWave ? Math.min(ordered, countOpen(status)) : 0;
              const text = `${numberToText(ordered - openOrders)} of ${numberToText(size)} ended${openOrders === 0 ? '' : `, ${numberToText(openOrders)} open`}`;
              return (
                <StackedBar
                  parts={[
                    ['ended', ordered - openOrders],
                    ['info', openOrders],
                  ]}
                  total={size}
                  text={size === 0 ? 'no devices' : text}
                />
              );
            },
            'wide',
          ],
        ]}
      />
    </Card>
  );
}

function Devices({ status, session }: RolloutProps): VNode {
  const { name } = status;
  const selectedState = states.find((one) => one === parameter('state')) ?? '';
  const loaded = useApi(
    address('rollouts/devices', { name, state: selectedState, after: parameter('after'), limit: 50 }),
  );
  const choices = [['', status.total] as const, ...states.map((one) => [one, status.devices[one]] as const)];
  const links = choices
    .filter(([state, count]) => count > 0 || state === '' || state === selectedState)
    .map(([state, count]) => (
      <a key={state} class="button" aria-current={state === selectedState} href={linkWith({ state, after: '' })}>
        {state || 'all'} {numberToText(count)}
      </a>
    ));
  const mayRetry = session.manage.includes('devices') && status.state !== 'cancelled' && status.devices.failed > 0;
  return (
    <Card title="Devices" tools={links}>
      <Show of={loaded}>
        {({ devices, next }) => (
          <>
            <Table
              name="Devices of the rollout"
              rows={devices}
              keyOf={({ device }) => device}
              empty={selectedState === '' ? 'No device matches the rollout yet.' : 'No device is in this state.'}
              columns={[
                ['Device', ({ device }) => <Link of={device} href={linkTo('devices', { device })} />],
                ['State', ({ state }) => <StateBadge of={state} />],
                ['Progress', ({ percent }) => (percent === undefined ? '' : `${numberToText(percent)}%`), 'right'],
                ['Ordered', ({ orderedMs }) => orderedMs && timeToText(orderedMs)],
                ['Reason', ({ reason }) => reason, 'wide'],
                mayRetry && [
                  'Actions',
                  ({ device, state }) =>
                    state === 'failed' && (
                      <Action
                        label="Retry"
                        question={`${device} waits for a new order. This does not end a pause or a halt.`}
                        run={() => post('rollouts/retry', { name, device })}
                      />
                    ),
                  'right',
                ],
              ]}
            />
            <Pages next={next} />
          </>
        )}
      </Show>
    </Card>
  );
}
