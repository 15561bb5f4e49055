import type { VNode } from 'preact';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { ProductModel, RequestModel, ValueModel } from '../../../src/features/devices/api/product.ts';
import { refToName } from '../../../src/features/devices/directory/device-name.ts';
import { address } from '../../data/addresses.ts';
import { post, useApi } from '../../data/api.ts';
import { durationToText } from '../../data/format.ts';
import { linkTo } from '../../data/routing.ts';
import { Card, NextStep, Show } from '../../ui/basics.tsx';
import { Action, Dialog } from '../../ui/forms.tsx';
import { Table } from '../../ui/table.tsx';
import { useActiveAlarms } from '../alarms/alarm-info.ts';
import { AnyValueFields, findWritable, hasChoice, readAnyValue } from './command-fields.tsx';
import { includesDeviceName } from './device-scope.ts';
import { listRequestedProperties, listColumns } from './list-columns.tsx';
import { findOwn, limitsToText, titleOf, unitOf, valueWithUnit } from './model-values.ts';
import { DetailList, DialogButton, StateFigures, Titled } from './parts.tsx';

const shownDevices = 5;
const unknownDeviceTexts = { accept: 'is accepted', register: 'is added', refuse: 'is refused' };

/**
 * The console page of one product, which is a kind of device such as `boiler`. It shows the first few devices, and the
 * product's model: the declared properties, commands, events and settings.
 */
export function Product({
  product,
  products,
  session,
}: {
  product: ProductModel;
  products: readonly ProductModel[];
  session: SessionInfo;
}): VNode {
  const { name } = product;
  const page = useApi(
    address('devices/table', { product: name, limit: shownDevices, property: listRequestedProperties(products, name) }),
    5000,
  );
  const counts = useApi(address('devices/count', { product: name }), 10_000).data;
  const alarms = useActiveAlarms(session);
  const target = refToName({ product: name, id: '*' });
  // An account may be limited to some devices (`scope`). Changing the whole product requires access to all of its
  // devices.
  const mayChange =
    session.manage.includes('devices') && page.data !== undefined && includesDeviceName(page.data.scope, target);
  const add = mayChange ? { label: 'Add a device', href: linkTo('devices', { product: name, new: 1 }) } : undefined;
  const tools = page.data !== undefined && page.data.devices.length > 0 && (
    <>
      <a class="button" href={linkTo('devices', { product: name })}>
        All its devices
      </a>
      {add && (
        <a class="button primary" href={add.href}>
          {add.label}
        </a>
      )}
    </>
  );
  return (
    <>
      <Head product={product} session={session} />
      <StateFigures of={counts} />
      <Card
        title="Devices"
        note={page.data?.next === undefined ? undefined : `The first ${shownDevices} by name.`}
        tools={tools}
      >
        <Show of={page}>
          {({ devices }) =>
            devices.length === 0 ? (
              <NextStep text="This product has no device yet." action={add} />
            ) : (
              <Table
                name="Devices"
                rows={devices}
                keyOf={({ device }) => device}
                columns={listColumns(devices, products, alarms)}
              />
            )
          }
        </Show>
      </Card>
      <Properties product={product} target={target} mayChange={mayChange} />
      <CommandsAndEvents product={product} />
      {product.requests !== undefined && <Requests of={product.requests} />}
      {product.settings !== undefined && <Settings of={product.settings} />}
    </>
  );
}

function Requests({ of }: { of: Readonly<Record<string, RequestModel>> }): VNode {
  return (
    <Card title="Requests" note="What its devices can request from your programs.">
      <Table
        name="Requests"
        rows={Object.entries(of)}
        empty="The model lists no requests."
        columns={[
          ['Request', ([requestName, model]) => <Titled name={requestName} model={model} />],
          ['Input', ([, { input }]) => describeValueModel(input), 'wide'],
          ['Response', ([, { output }]) => describeValueModel(output)],
        ]}
      />
    </Card>
  );
}

function Settings({ of }: { of: Readonly<Record<string, ValueModel>> }): VNode {
  return (
    <Card title="Settings" note="What the entry of each device may have.">
      <Table
        name="Settings"
        rows={Object.entries(of)}
        empty="Its devices have no settings."
        columns={[
          ['Setting', ([settingName, model]) => <Titled name={settingName} model={model} />],
          ['Values', ([, model]) => describeValueModel(model), 'wide'],
        ]}
      />
    </Card>
  );
}

function CommandsAndEvents({ product: { commands = {}, events = {} } }: { product: ProductModel }): VNode {
  return (
    <div class="columns">
      <Card title="Commands">
        <Table
          name="Commands"
          rows={Object.entries(commands)}
          empty="The model lists no commands."
          columns={[
            ['Command', ([commandName, model]) => <Titled name={commandName} model={model} />],
            ['Input', ([, { input }]) => describeValueModel(input), 'wide'],
            ['Reply', ([, { output }]) => describeValueModel(output)],
          ]}
        />
      </Card>
      <Card title="Events">
        <Table
          name="Events"
          rows={Object.entries(events)}
          empty="The model lists no events."
          columns={[
            ['Event', ([eventName, model]) => <Titled name={eventName} model={model} />],
            ['Data', ([, { data }]) => describeValueModel(data), 'wide'],
          ]}
        />
      </Card>
    </div>
  );
}

function describeValueModel(model: ValueModel | undefined): string {
  if (model === undefined) return '';
  return model.fields === undefined
    ? [model.type, limitsToText(model), unitOf(model)].filter(Boolean).join(', ')
    : limitsToText(model);
}

function Head({ product, session }: { product: ProductModel; session: SessionInfo }): VNode {
  const { name, ifInvalid, onlineForMs, silentAfterMs } = product;
  const mayEdit = session.manage.includes('resources') && session.modules.includes('resources');
  // A product that comes from a file or a program has no resource, and cannot be edited here.
  const resources = useApi(mayEdit ? address('resources', { filter: `product/${name}` }) : undefined, 0).data;
  const tools = (
    <>
      {session.manage.includes('rules') && (
        <a class="button" href={linkTo('rules', { new: 1, product: name })}>
          Add a rule
        </a>
      )}
      {resources?.rows.some(({ id }) => id === `product/${name}`) === true && (
        <a class="button" href={linkTo('resources', { id: `product/${name}` })}>
          Edit the model
        </a>
      )}
    </>
  );
  return (
    <Card title={titleOf(name, product)} tools={tools}>
      <DetailList
        of={[
          ['Name', name],
          ['A message with a wrong value', ifInvalid === 'refuse' ? 'is refused' : 'passes, and is counted'],
          ['A device that nobody has added', product.ifUnknown && unknownDeviceTexts[product.ifUnknown]],
          ['Online after a message for', onlineForMs && durationToText(onlineForMs)],
          ['Silent after', silentAfterMs && durationToText(silentAfterMs)],
        ]}
      />
    </Card>
  );
}

/**
 * Lists the model's properties, and edits the desired values of the whole product, which the cluster writes to each
 * device until it reports them. `target` is `product/*`. Sending `null` removes a desired value.
 */
function Properties({
  product,
  target,
  mayChange,
}: {
  product: ProductModel;
  target: string;
  mayChange: boolean;
}): VNode {
  const desiredStates = useApi(address('devices/wanted'), 5000).data;
  const desired = desiredStates?.find((one) => one.target === target)?.values;
  const modelOf = (name: string): ValueModel | undefined => findOwn(product.properties, name);
  const tools = mayChange && hasChoice(findWritable(product)) && (
    <Action
      label="Want a value"
      question={`All devices of ${product.name} get this value, also later ones, unless a label or the device itself has another desired value.`}
      run={async (formValues) => post('devices/want', { target, values: readAnyValue(formValues, product) })}
    >
      <AnyValueFields product={product} />
    </Action>
  );
  const toTools = (name: string): VNode | false =>
    findOwn(desired, name) !== undefined && (
      <DialogButton label="Stop wanting" name={titleOf(name, modelOf(name))}>
        {(close) => (
          <Dialog
            label="Stop wanting"
            question="The devices keep the value that they have."
            run={() => post('devices/want', { target, values: { [name]: null } })}
            onClose={close}
          />
        )}
      </DialogButton>
    );
  return (
    <Card title="Properties" tools={tools}>
      <Table
        name="Properties"
        rows={Object.keys({ ...product.properties, ...desired })}
        keyOf={(name) => name}
        empty="The model lists no properties, so its devices may report any."
        columns={[
          ['Property', (name) => <Titled name={name} model={modelOf(name)} />],
          ['Type', (name) => modelOf(name)?.type],
          ['Unit', (name) => unitOf(modelOf(name))],
          ['Writable', (name) => (modelOf(name)?.write === true ? 'yes' : '')],
          ['Values', (name) => limitsToText(modelOf(name) ?? { type: 'any' }), 'wide'],
          desired !== undefined && [
            'Desired state of all devices',
            (name) => valueWithUnit(findOwn(desired, name), modelOf(name)),
          ],
          desired !== undefined && mayChange && ['Actions', toTools, 'right'],
        ]}
      />
    </Card>
  );
}
