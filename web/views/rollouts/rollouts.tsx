import type { VNode } from 'preact';
import type { RolloutStatus } from '../../../src/features/rollouts/api.ts';
import { address } from '../../data/addresses.ts';
import { useApi } from '../../data/api.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { timeToText } from '../../data/format.ts';
import { linkTo, parameter } from '../../data/routing.ts';
import { Card, Link, Losses, NextStep, Show, Text } from '../../ui/basics.tsx';
import { Pages, Table } from '../../ui/table.tsx';
import { Files } from './files.tsx';
import { Progress, StateBadge } from './rollout-progress.tsx';
import { Rollout } from './rollout.tsx';
import { StartRollout } from './start-rollout.tsx';

const pageRows = 50;

/**
 * The Rollouts page of the console. A rollout updates the firmware of many devices, in stages called waves. Depending
 * on the URL, the page shows the list of rollouts with the stored firmware files, one rollout (`name`), or the form
 * that starts one (`new`).
 */
export function Rollouts({ session }: ViewProps): VNode {
  const { view, manage, modules } = session;
  const hasFileStore = modules.includes('files');
  const mayStart = manage.includes('resources') && modules.includes('resources') && hasFileStore;
  const isForm = mayStart && parameter('new') !== '';
  // A single rollout is also read from the list, because the endpoint for one rollout fails until the node that leads
  // the rollouts has picked up its document.
  const loaded = useApi(isForm ? undefined : address('rollouts'), 2000);
  const name = parameter('name');
  if (isForm) return <StartRollout session={session} />;
  if (name !== '') {
    return (
      <>
        <a href={linkTo('rollouts')}>← All rollouts</a>
        <Show of={loaded}>
          {(all) => {
            const status = all.find((one) => one.name === name);
            if (status !== undefined) return <Rollout key={name} status={status} session={session} />;
            return (
              <p class="card empty" role="status">
                <Text of={`No rollout ${name} runs. A new one appears here within seconds.`} />
              </p>
            );
          }}
        </Show>
      </>
    );
  }
  const start = (
    <a class="button primary" href={linkTo('rollouts', { new: 1 })}>
      Start a rollout
    </a>
  );
  return (
    <>
      <Card title="Rollouts" tools={mayStart && start}>
        <Show of={loaded}>
          {(all) =>
            all.length === 0 ? (
              <NoRollout hasAllDevices={session.hasAllDevices} hasStore={hasFileStore} mayStart={mayStart} />
            ) : (
              <List rollouts={all} />
            )
          }
        </Show>
      </Card>
      {hasFileStore && view.includes('files') && (
        <Files rollouts={loaded.data ?? []} mayChange={manage.includes('files')} mayStart={mayStart} />
      )}
    </>
  );
}

function NoRollout({
  hasAllDevices,
  hasStore,
  mayStart,
}: Readonly<Record<'hasAllDevices' | 'hasStore' | 'mayStart', boolean>>): VNode {
  // An account that is limited to some devices does not see larger rollouts, so an empty list needs another message.
  // `hasAllDevices` is false for every account of a tenant, even one that covers all of the tenant's devices. So fetch
  // the account's scope, the list of devices that it may use, in which `*` means all.
  const scope = useApi(hasAllDevices || !hasStore ? undefined : address('devices/table', { limit: 1 }), 0).data?.scope;
  if (!hasStore) {
    return (
      <NextStep
        text="Rollouts and their files need a node with a registry and a data directory."
        command="scalebus node --data data --registry"
      />
    );
  }
  if (scope?.includes('*') === false) {
    return (
      <NextStep text="There is no rollout that you may see. Your account has only some devices, and a rollout for more devices can still update them." />
    );
  }
  const advice = mayStart ? ' Upload the firmware as a file, and then roll it out.' : '';
  return (
    <NextStep
      text={`There is no rollout yet. A rollout brings a firmware to the devices of a product, in waves.${advice}`}
    />
  );
}

function List({ rollouts }: { rollouts: readonly RolloutStatus[] }): VNode {
  const skip = Math.max(0, Number(parameter('skip')) || 0);
  return (
    <>
      <Table
        name="Rollouts"
        rows={rollouts.toSorted((left, right) => right.startedMs - left.startedMs).slice(skip, skip + pageRows)}
        keyOf={({ name }) => name}
        columns={[
          ['Name', ({ name }) => <Link of={name} href={linkTo('rollouts', { name })} />],
          ['State', ({ state }) => <StateBadge of={state} />],
          ['Product', ({ product }) => product],
          ['Version', ({ version }) => version],
          ['Wave', ({ wave, waves }) => `${wave} of ${waves}`],
          ['Progress', (status) => <Progress of={status} />, 'wide'],
          ['Failed', ({ devices }) => <Losses of={devices.failed} />, 'right'],
          ['Started', ({ startedMs }) => timeToText(startedMs), 'right'],
        ]}
      />
      <Pages by="skip" next={rollouts.length > skip + pageRows ? String(skip + pageRows) : undefined} />
    </>
  );
}
