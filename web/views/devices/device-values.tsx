import type { VNode } from 'preact';
import type { DeviceInfo } from '../../../src/features/devices/api.ts';
import type { ProductModel, ValueModel } from '../../../src/features/devices/api/product.ts';
import { address } from '../../data/addresses.ts';
import { type Loaded, post, useApi } from '../../data/api.ts';
import { timeToText, toVisible } from '../../data/format.ts';
import { Card, Notice, Show, Text, Value } from '../../ui/basics.tsx';
import { Dialog, type FormValues } from '../../ui/forms.tsx';
import { Table } from '../../ui/table.tsx';
import { AnyValueFields, readAnyValue } from './command-fields.tsx';
import { ModelField } from './model-field.tsx';
import { findOwn, readModelField, titleOf, valueWithUnit } from './model-values.ts';
import { SelectField, DialogButton, Titled, DesiredBadge } from './parts.tsx';

/** Props shared by the cards on a device's page. */
export interface DeviceProps {
  readonly info: DeviceInfo;
  readonly product: ProductModel | undefined;
  readonly mayChange: boolean;
}

interface LatestValues {
  readonly properties: Readonly<Record<string, unknown>>;
  readonly timesMs: Readonly<Record<string, number>>;
}

/**
 * The Properties card on a device's page. It lists the properties in the order of the product's model, with the
 * reported and desired values side by side.
 *
 * A desired value is one that the cluster writes to the device until the device reports it. It can be set for the
 * device itself, or be inherited from its product or one of its labels. The card shows all of them merged, but only
 * those of the device itself (`ownDesired`) can be removed here.
 */
export function Values({
  info: { device, wanted: desired },
  product,
  mayChange,
  values,
}: DeviceProps & { values: Loaded<LatestValues> }): VNode {
  const ownDesired = useApi(desired && address('devices/wanted', { target: device }), 5000).data;
  const hasOwnDesiredValue = (name: string): boolean => findOwn(ownDesired?.[0]?.values, name) !== undefined;
  const modelOf = (name: string): ValueModel | undefined => findOwn(product?.properties, name);
  const hasWritableProperty = Object.values(product?.properties ?? {}).some(({ write }) => write === true);
  const tools = (
    <>
      {desired && <DesiredBadge of={desired.state} />}
      {mayChange && product?.properties === undefined && <SetAnyValue device={device} />}
    </>
  );
  const toDesired = (name: string): VNode | undefined => {
    const value = findOwn(desired?.values, name);
    if (value === undefined) return undefined;
    return (
      <>
        {toValue(value, modelOf(name))}{' '}
        {ownDesired !== undefined && !hasOwnDesiredValue(name) && (
          <small class="muted">by its product or a label</small>
        )}
      </>
    );
  };
  return (
    <Card title="Properties" tools={tools}>
      <Notice text={desired?.why && `The desired values were refused: ${desired.why}`} />
      <Show of={values}>
        {({ properties, timesMs }) => (
          <Table
            name="Properties"
            rows={[
              ...new Set([
                ...Object.keys(product?.properties ?? {}),
                ...Object.keys({ ...properties, ...desired?.values }).toSorted(),
              ]),
            ]}
            keyOf={(name) => name}
            empty="The device has reported nothing."
            columns={[
              ['Property', (name) => <Titled name={name} model={modelOf(name)} />],
              ['Reported', (name) => toValue(findOwn(properties, name), modelOf(name))],
              (hasWritableProperty || desired !== undefined) && ['Desired', toDesired],
              ['Reported at', (name) => findOwn(timesMs, name) && timeToText(timesMs[name]), 'wide'],
              mayChange &&
                (hasWritableProperty || desired !== undefined) && [
                  'Actions',
                  (name) => (
                    <PropertyButtons
                      device={device}
                      name={name}
                      model={modelOf(name)}
                      hasOwnDesiredValue={hasOwnDesiredValue(name)}
                      initial={findOwn(desired?.values, name) ?? findOwn(properties, name)}
                    />
                  ),
                  'right',
                ],
            ]}
          />
        )}
      </Show>
    </Card>
  );
}

/** Button to set an arbitrary property, for a device whose model lists no properties. */
function SetAnyValue({ device }: { device: string }): VNode {
  return (
    <DialogButton label="Set a value">
      {(close) => (
        <SetDialog
          label="Set a value"
          device={device}
          read={(formValues) => readAnyValue(formValues, undefined)}
          onClose={close}
        >
          <AnyValueFields product={undefined} />
        </SetDialog>
      )}
    </DialogButton>
  );
}

function toValue(value: unknown, model: ValueModel | undefined): VNode | undefined {
  if (value === undefined) return undefined;
  if (typeof value === 'object') return <Value of={value} />;
  return (
    <b>
      <Text of={valueWithUnit(value, model)} />
    </b>
  );
}

/** The buttons that set one property, and that remove the device's own desired value for it by sending `null`. */
function PropertyButtons({
  device,
  name,
  model,
  hasOwnDesiredValue,
  initial,
}: {
  device: string;
  name: string;
  model: ValueModel | undefined;
  hasOwnDesiredValue: boolean;
  initial: unknown;
}): VNode {
  const title = titleOf(name, model);
  return (
    <>
      {hasOwnDesiredValue && (
        <DialogButton label="Stop wanting" name={title}>
          {(close) => (
            <Dialog
              label="Stop wanting"
              question={`${device} keeps the value of ${title} that it has.`}
              run={() => post('devices/want', { target: device, values: { [name]: null } })}
              onClose={close}
            />
          )}
        </DialogButton>
      )}
      {model?.write === true && (
        <DialogButton label="Set" name={title}>
          {(close) => (
            <SetDialog
              label={toVisible(`Set ${title}`, 60)}
              device={device}
              read={(formValues) => ({ [name]: readModelField(formValues, 'value', name, model) ?? {} })}
              onClose={close}
            >
              <ModelField fieldKey="value" name={name} model={model} initial={initial} isRequired />
            </SetDialog>
          )}
        </DialogButton>
      )}
    </>
  );
}

const deliveryChoices = [
  ['want', 'Want it: sent until the device reports it, also after it was offline'],
  ['write', 'Send it once, now'],
] as const;

/**
 * Dialog that stores values as desired values, or writes them to the device once. `read` converts the submitted form to
 * those values, by property name.
 */
function SetDialog({
  label,
  device,
  read,
  onClose,
  children,
}: {
  label: string;
  device: string;
  read: (typed: FormValues) => Readonly<Record<string, unknown>>;
  onClose: () => void;
  children: VNode;
}): VNode {
  const set = async (formValues: FormValues): Promise<unknown> =>
    formValues['way'] === 'want'
      ? post('devices/want', { target: device, values: read(formValues) })
      : post('devices/command', { device, name: 'write', input: read(formValues) });
  return (
    <Dialog label={label} question={`The value goes to ${device}.`} run={set} onClose={onClose}>
      {children}
      <SelectField name="way" label="How" choices={deliveryChoices} />
    </Dialog>
  );
}
