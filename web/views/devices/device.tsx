import type { VNode } from 'preact';
import { useEffect } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { DeviceInfo } from '../../../src/features/devices/api.ts';
import { findDisplayName, listOtherLabels } from '../../../src/features/devices/api/display-name.ts';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import { nameToRef } from '../../../src/features/devices/directory/device-name.ts';
import { address } from '../../data/addresses.ts';
import { post, useApi } from '../../data/api.ts';
import { timeToText } from '../../data/format.ts';
import { linkTo, linkWith, parameter } from '../../data/routing.ts';
import { canRead } from '../../data/session.ts';
import { Badge, Card, Link, Notice, Show, Text } from '../../ui/basics.tsx';
import { Action } from '../../ui/forms.tsx';
import { lazy } from '../../ui/lazy.tsx';
import { Table } from '../../ui/table.tsx';
import { compareUrgency } from '../alarms/alarm-info.ts';
import { toSite } from '../sites/site-rows.ts';
import { changeDevice, isKnownDevice } from './change-device.ts';
import { Commands } from './device-commands.tsx';
import { Connect } from './device-connect.tsx';
import { type DeviceProps, Values } from './device-values.tsx';
import { settingToText } from './entry-changes.ts';
import { EditDialog, freshPasswords, SecretDialog } from './entry-dialogs.tsx';
import { findOwn, titleOf, valueWithUnit } from './model-values.ts';
import { Chips, DetailList, DialogButton, StateBadge, CheckboxField } from './parts.tsx';

const DeviceAlarms = lazy(async () => (await import('../alarms/device-alarms.tsx')).DeviceAlarms);
const DeviceHistory = lazy(async () => (await import('../history/device-history.tsx')).DeviceHistory);
const DeviceNow = lazy(async () => (await import('./device-now.tsx')).DeviceNow);
const DeviceRecords = lazy(async () => (await import('../history/device-records.tsx')).DeviceRecords);

/**
 * The console page of one device, whose name `device` is `product/id`. It assembles the cards with the device's charts,
 * alarms, values, commands and log. `product` is the model that declares the properties and commands of this kind of
 * device, and is undefined if there is none.
 */
export function Device({
  device,
  product,
  session,
}: {
  device: string;
  product: ProductModel | undefined;
  session: SessionInfo;
}): VNode {
  const loaded = useApi(address('devices/get', { device }), 2000);
  // These two requests wait for the first, so that a forbidden device causes one refused request instead of three.
  const values = useApi(loaded.data && address('devices/read', { device }), 2000);
  const active = useApi(loaded.data && canRead(session, 'alarms') ? address('alarms', { device }) : undefined, 5000);
  const alarms = active.data?.alarms.toSorted(compareUrgency) ?? [];
  // `freshPasswords` holds a password that the user has just set, for the Connect card. Forget it when the page closes.
  useEffect(() => () => freshPasswords.clear(), []);
  return (
    <>
      <a href={linkToList()}>← All devices</a>
      <Show of={loaded}>
        {(info) => {
          const isKnown = isKnownDevice(info);
          const mayChange = isKnown && session.manage.includes('devices');
          // For a device that has never connected or has a new password, the Connect card goes near the top.
          const isNew = info.node === undefined || freshPasswords.has(device);
          const connect = <Connect key="connect" info={info} product={product} session={session} />;
          return [
            <Head key="head" alarmCount={alarms.length} info={info} product={product} mayChange={mayChange} />,
            <Notice
              key="unknown"
              tone="warn"
              text={isKnown ? '' : 'Nobody has added this device, and it has not connected.'}
            />,
            <Notice
              key="refused"
              tone="warn"
              text={info.refused && `Refused at ${timeToText(info.refused.timeMs)}: ${info.refused.why}`}
            />,
            <DeviceNow
              key="now"
              device={device}
              product={product}
              alarms={alarms}
              properties={values.data?.properties}
            />,
            isNew && connect,
            <DeviceHistory
              key="history"
              device={device}
              alarms={alarms}
              showsPastAlarms={session.view.includes('alarms')}
            />,
            <DeviceAlarms key="alarms" device={device} loaded={active} session={session} />,
            <Values key="values" values={values} info={info} product={product} mayChange={mayChange} />,
            <Commands key="commands" info={info} product={product} mayChange={mayChange} />,
            <Card key="facts" title="Details" tools={mayChange && <Tools info={info} />}>
              <DeviceDetails info={info} product={product} />
            </Card>,
            <DeviceRecords key="records" device={device} product={product} />,
            <Log key="log" device={device} />,
            !isNew && connect,
          ];
        }}
      </Show>
    </>
  );
}

/** Returns the link back to the device list, with the filter, page and columns that the user had chosen. */
function linkToList(): string {
  const names = ['search', 'product', 'label', 'state', 'wanted', 'after', 'columns'];
  return linkTo('devices', Object.fromEntries(names.map((name) => [name, parameter(name)])));
}

/** Header of the page. It is compact, so that the charts are visible without scrolling. */
function Head({ info, product, mayChange, alarmCount }: DeviceProps & { alarmCount: number }): VNode {
  const name = findDisplayName(info.labels);
  return (
    <section class="top device-head">
      <div class="row">
        <h2 tabIndex={-1}>
          <Text of={name ?? info.device} />
        </h2>
        {name !== undefined && (
          <span class="muted">
            <Text of={info.device} />
          </span>
        )}
        <StateBadge of={info} />
        {alarmCount > 0 && <span class="badge bad">{alarmCount === 1 ? '1 alarm' : `${alarmCount} alarms`}</span>}
      </div>
      {mayChange && (
        <DialogButton label="Edit">
          {(close) => <EditDialog info={info} product={product} onClose={close} />}
        </DialogButton>
      )}
    </section>
  );
}

/**
 * The Details card. `via` and `parent` name another device that carries this one's messages, and `edge` is the remote
 * node or cluster through which it is connected.
 */
function DeviceDetails({ info, product }: { info: DeviceInfo; product: ProductModel | undefined }): VNode {
  const { device, sinceMs, reason, node, edge, via, parent = via, labels, settings, secretNames } = info;
  const name = nameToRef(device).product;
  const otherLabels = listOtherLabels(labels);
  const toSetting = ([settingName, value]: readonly [string, unknown]): readonly [string, string] => {
    const model = findOwn(product?.settings, settingName);
    return [titleOf(settingName, model), model === undefined ? settingToText(value) : valueWithUnit(value, model)];
  };
  return (
    <DetailList
      of={[
        ['In this state since', sinceMs && timeToText(sinceMs)],
        ['Reason', reason],
        [
          'Product',
          product === undefined ? (
            name
          ) : (
            <Link of={titleOf(name, product)} href={linkTo('products', { product: name })} />
          ),
        ],
        ['Node', node],
        ['Edge', edge],
        ['Behind', parent && <Link of={parent} href={linkWith({ device: parent })} />],
        ['Secrets', secretNames?.join(', ') ?? 'none'],
        [
          'Labels',
          otherLabels.length > 0 && (
            <Chips of={otherLabels} linkOf={(by, site) => linkTo('sites', { by, site: toSite(device, site) })} />
          ),
        ],
        ['Settings', settings && <Chips of={Object.entries(settings).map(toSetting)} />],
      ]}
    />
  );
}

/** The rare and the dangerous actions. They are in the Details card, so that alarms and charts come first. */
function Tools({ info }: Pick<DeviceProps, 'info'>): VNode {
  const { device, state, edge, disabled = false } = info;
  const remove = async (withHistory: boolean): Promise<void> => {
    await post('devices/remove', { device, ...(withHistory && { history: true }) });
    location.hash = linkToList();
  };
  return (
    <>
      <DialogButton label="Set a secret">{(close) => <SecretDialog info={info} onClose={close} />}</DialogButton>
      {(state === 'online' || state === 'silent') && edge === undefined && (
        <Action
          label="Disconnect"
          isDangerous
          question={`This ends the connection of ${device}. It may connect again.`}
          run={() => post('devices/kick', { device })}
        />
      )}
      <Action
        key="disable"
        label={disabled ? 'Enable' : 'Disable'}
        isDangerous={!disabled}
        question={
          disabled ? `${device} may log in again.` : `This disconnects ${device}, and refuses it until it is enabled.`
        }
        run={() => changeDevice(device, { disabled: !disabled })}
      />
      <Action
        key="delete"
        label="Delete"
        isDangerous
        question={`This disconnects ${device}, and deletes its labels, settings, secrets and latest values. It cannot be undone.`}
        run={({ history }) => remove(history !== undefined)}
      >
        <CheckboxField name="history" label="Also delete its readings, events and alarms" />
      </Action>
    </>
  );
}

function Log({ device }: { device: string }): VNode {
  const log = useApi(address('devices/log', { device }));
  return (
    <Card title="Log" note="The last connections, commands and refused messages.">
      <Show of={log}>
        {(entries) => (
          <Table
            name="Log"
            rows={entries.toReversed()}
            empty="Nothing has happened yet."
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
