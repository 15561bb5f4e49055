/**
 * The console dialogs that create and edit a device's entry, which is the record that the cluster stores about it. An
 * entry has labels (strings such as `site=north` by which devices are selected), settings (values whose types the
 * product's model may declare), secrets with which the device logs in, and optionally a parent device that carries its
 * messages.
 */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { DeviceEntry, DeviceInfo } from '../../../src/features/devices/api.ts';
import { findDisplayName, listOtherLabels, toNameLabel } from '../../../src/features/devices/api/display-name.ts';
import type { ProductModel } from '../../../src/features/devices/api/product.ts';
import { refToName } from '../../../src/features/devices/directory/device-name.ts';
import { address } from '../../data/addresses.ts';
import { get, post } from '../../data/api.ts';
import { linkTo } from '../../data/routing.ts';
import { Dialog, type FormValues } from '../../ui/forms.tsx';
import { changeDevice } from './change-device.ts';
import { checkInScope, type DeviceScope } from './device-scope.ts';
import { generateSecret, findChanges, type Pair, readSetting, settingsToPairs } from './entry-changes.ts';
import { ModelField } from './model-field.tsx';
import { listTypedSettings, readModelField, toFieldKey } from './model-values.ts';
import { SelectField, Labelled, AutocompleteField } from './parts.tsx';

/**
 * Passwords that were just set, by device. The connect command shows the password until the user leaves the device's
 * page.
 */
export const freshPasswords = new Map<string, string>();

/** Dialog that adds one device and then navigates to its page. */
export function AddDialog({
  products,
  product,
  scope,
  onClose,
}: {
  products: readonly string[];
  product: string;
  scope: DeviceScope;
  onClose: () => void;
}): VNode {
  const [labels, setLabels] = useState<readonly Pair[]>([]);
  const add = async ({ product: chosen = '', id = '', displayName = '', secret = '' }: FormValues): Promise<void> => {
    const device = refToName({ product: chosen.trim(), id: id.trim() });
    checkInScope(scope, device, true);
    const entry = {
      labels: Object.fromEntries(findChanges('label', [], withDisplayName(labels, 'name', displayName))),
      ...(secret !== '' && { secrets: { password: secret } }),
    };
    if ((await get(address('devices/get', { device }))).registered) {
      throw new Error(`The device ${device} exists already.`);
    }
    await post('devices/put', { device, entry });
    if (secret !== '') freshPasswords.set(device, secret);
    location.hash = linkTo('devices', { device });
  };
  return (
    <Dialog label="Add a device" question="Its page then shows the line that connects it." run={add} onClose={onClose}>
      <AutocompleteField
        name="product"
        label="Product"
        initial={product || (products.length === 1 ? (products[0] ?? '') : '')}
        suggestions={products}
        isRequired
      />
      <AutocompleteField
        name="id"
        label="Id"
        hint="Such as its serial number. It cannot be changed later."
        initial=""
        suggestions={[]}
        isRequired
      />
      <NameField initial="" />
      <SecretField
        label="Password"
        hint="Optional. The device needs it at a listener with logins. It cannot be read again."
        isRequired={false}
      />
      <PairsEditor what="label" legend="Labels" pairs={labels} onChange={setLabels} />
    </Dialog>
  );
}

function NameField({ initial }: { initial: string }): VNode {
  return (
    <AutocompleteField
      name="displayName"
      label="Display name"
      hint="Optional. Lists and alarms show it."
      initial={initial}
      suggestions={[]}
    />
  );
}

/**
 * Appends the display name to the labels. A device has no field for it, so it is stored as a label, under the name
 * given in `label`.
 */
function withDisplayName(labels: readonly Pair[], displayNameLabel: string, displayName: string): readonly Pair[] {
  return displayName.trim() === '' ? labels : [...labels, [displayNameLabel, displayName.trim()]];
}

/** Dialog that edits the display name, labels, settings and parent of a device. It sends only the changes. */
export function EditDialog({
  info,
  product,
  onClose,
}: {
  info: DeviceInfo;
  product: ProductModel | undefined;
  onClose: () => void;
}): VNode {
  const { device, parent: oldParent = '' } = info;
  // Settings that the product's model declares get inputs of their type. All others are edited as name-value strings.
  const typedSettings = listTypedSettings(product, info.settings);
  const oldSettings = settingsToPairs(info.settings).filter(
    ([name]) => !typedSettings.some((one) => one.name === name),
  );
  const [labels, setLabels] = useState(listOtherLabels(info.labels));
  const [settings, setSettings] = useState<readonly Pair[]>(oldSettings);
  const save = async (formValues: FormValues): Promise<unknown> => {
    const { parent = '', displayName = '' } = formValues;
    const allLabels = withDisplayName(labels, toNameLabel(info.labels), displayName);
    const changedTypedSettings = typedSettings.flatMap(({ name, model, value }) => {
      const newValue = readModelField(formValues, toFieldKey('setting', name), name, model);
      // An empty string removes the setting.
      return JSON.stringify(newValue) === JSON.stringify(value) ? [] : [[name, newValue ?? ''] as const];
    });
    const entry: DeviceEntry = {
      labels: Object.fromEntries(findChanges('label', Object.entries(info.labels ?? {}), allLabels)),
      settings: Object.fromEntries([
        ...changedTypedSettings,
        ...findChanges('setting', oldSettings, settings).map(([name, text]) => [name, readSetting(text)] as const),
      ]),
      ...(parent !== oldParent && { parent: parent.trim() }),
    };
    return changeDevice(device, entry);
  };
  return (
    <Dialog
      label="Save the device"
      question={`Labels select ${device} in filters, rules and permissions.${product?.settings === undefined ? ' A setting is JSON or a string.' : ''}`}
      run={save}
      onClose={onClose}
    >
      <NameField initial={findDisplayName(info.labels) ?? ''} />
      <PairsEditor what="label" legend="Labels" pairs={labels} onChange={setLabels} />
      {typedSettings.length > 0 && <TypedSettings of={typedSettings} />}
      {(product?.settings === undefined || oldSettings.length > 0) && (
        <PairsEditor
          what="setting"
          legend={product?.settings === undefined ? 'Settings' : 'Settings as text'}
          pairs={settings}
          onChange={setSettings}
        />
      )}
      <AutocompleteField
        name="parent"
        label="Parent"
        hint="Optional. The device that it sits behind, as product/id."
        initial={oldParent}
        suggestions={[]}
      />
    </Dialog>
  );
}

function TypedSettings({ of }: { of: ReturnType<typeof listTypedSettings> }): VNode {
  return (
    <fieldset class="device-fields">
      <legend>Settings</legend>
      {of.map(({ name, model, value }) => (
        <ModelField
          key={name}
          fieldKey={toFieldKey('setting', name)}
          name={name}
          model={model}
          initial={value}
          isRequired={false}
        />
      ))}
    </fieldset>
  );
}

/** How long the old secret stays valid, as `[milliseconds, label]`. The empty value revokes it immediately. */
const overlapChoices = [
  ['', 'Ends immediately, and the device is disconnected'],
  ['3600000', 'Counts for 1 more hour'],
  ['86400000', 'Counts for 1 more day'],
  ['604800000', 'Counts for 7 more days'],
] as const;

/** Dialog that sets a secret. The old secret is revoked immediately, or stays valid for an overlap period. */
export function SecretDialog({
  info: { device, secretNames = [] },
  onClose,
}: {
  info: DeviceInfo;
  onClose: () => void;
}): VNode {
  const set = async ({ name = '', secret = '', overlap = '' }: FormValues): Promise<void> => {
    if (overlap !== '' && secretNames.includes(name)) {
      await post('devices/rotate', { device, name, secret, overlapMs: Number(overlap) });
    } else await changeDevice(device, { secrets: { [name]: secret } });
    if (name === 'password') freshPasswords.set(device, secret);
  };
  return (
    <Dialog
      label="Set a secret"
      question={`${device} logs in with it. Copy it now, because it cannot be read again.`}
      run={set}
      onClose={onClose}
    >
      <SecretField label="Secret" isRequired />
      <AutocompleteField
        name="name"
        label="Name"
        hint="password for MQTT and HTTP, accessToken for devices of ThingsBoard."
        initial="password"
        suggestions={[...new Set(['password', 'accessToken', ...secretNames])]}
        isRequired
      />
      {secretNames.length > 0 && <SelectField name="overlap" label="The old secret" choices={overlapChoices} />}
    </Dialog>
  );
}

function SecretField({ label, hint, isRequired }: { label: string; hint?: string; isRequired: boolean }): VNode {
  const [secret, setSecret] = useState('');
  return (
    <Labelled label={label} hint={hint}>
      {(controlProps) => (
        <div class="device-inputs">
          <input
            {...controlProps}
            name="secret"
            value={secret}
            required={isRequired}
            autocomplete="off"
            spellcheck={false}
            onInput={({ currentTarget }) => setSecret(currentTarget.value)}
          />
          <button type="button" onClick={() => setSecret(generateSecret())}>
            Generate
          </button>
        </div>
      )}
    </Labelled>
  );
}

/** An editable list of names and values. `what` is the noun for one pair, `label` or `setting`. */
function PairsEditor({
  what,
  legend,
  pairs,
  onChange,
}: {
  what: string;
  legend: string;
  pairs: readonly Pair[];
  onChange: (pairs: readonly Pair[]) => void;
}): VNode {
  const input = (at: number, part: 'Name' | 'Value', text: string, toPair: (typed: string) => Pair): VNode => (
    <input
      aria-label={`${part} of ${what} ${at + 1}`}
      placeholder={part}
      value={text}
      autocomplete="off"
      spellcheck={false}
      onInput={({ currentTarget }) => onChange(pairs.with(at, toPair(currentTarget.value)))}
    />
  );
  const remove = (at: number, button: HTMLElement): void => {
    // The clicked button is about to disappear, so move the focus to the Add button.
    button.closest('fieldset')?.querySelector<HTMLElement>(':scope > button')?.focus();
    onChange(pairs.toSpliced(at, 1));
  };
  return (
    <fieldset class="device-fields">
      <legend>{legend}</legend>
      {pairs.map(([name, text], at) => (
        <div key={at} class="device-inputs">
          {input(at, 'Name', name, (typed) => [typed, text])}
          {input(at, 'Value', text, (typed) => [name, typed])}
          <button
            type="button"
            aria-label={`Remove ${what} ${at + 1}`}
            onClick={({ currentTarget }) => remove(at, currentTarget)}
          >
            Remove
          </button>
        </div>
      ))}
      <button key="add" type="button" onClick={() => onChange([...pairs, ['', '']])}>
        Add a {what}
      </button>
    </fieldset>
  );
}
