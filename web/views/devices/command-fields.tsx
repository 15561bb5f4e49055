/**
 * Form fields with which a console user sends a command to a device or sets one of its properties, and the functions
 * that read the submitted values. The fields are generated from the product's model, which declares the commands and
 * properties of a kind of device. If the model declares none, the user types a name and a JSON value.
 */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { CommandModel, ProductModel, ValueModel } from '../../../src/features/devices/api/product.ts';
import type { PostEndpoints } from '../../data/addresses.ts';
import { toVisible } from '../../data/format.ts';
import type { FormValues } from '../../ui/forms.tsx';
import { ModelField } from './model-field.tsx';
import { findOwn, readModelField, titleOf } from './model-values.ts';
import { SelectField, Labelled } from './parts.tsx';

const anyValueModel: ValueModel = { type: 'any' };
/**
 * How long to queue a command for an offline device, as `[milliseconds, label]`. The empty value means not to queue it.
 */
const offlineChoices = [
  ['', 'Fail'],
  ['3600000', 'Keep the command for 1 hour'],
  ['86400000', 'Keep the command for 1 day'],
] as const;
const waitChoices = [
  ['replied', 'The device has replied'],
  ['sent', 'It is sent, for a device that never replies'],
] as const;

/** Form fields for the input of a command and for its delivery options. */
export function CommandFields({ command }: { command: CommandModel | undefined }): VNode {
  const input = (
    <ModelField
      fieldKey="input"
      name="Input"
      model={command?.input ?? anyValueModel}
      isRequired={command?.input !== undefined}
    />
  );
  // If the model declares no input for the command, the field is only offered under "More options".
  const declaresNoInput = command !== undefined && command.input === undefined;
  return (
    <>
      {!declaresNoInput && input}
      <details>
        <summary>More options</summary>
        <div class="device-fields">
          {declaresNoInput && input}
          <SelectField name="keep" label="If the device is offline" choices={offlineChoices} />
          <SelectField name="wait" label="The command is done when" choices={waitChoices} />
        </div>
      </details>
    </>
  );
}

/** Reads the command from the values of `CommandFields`. Throws if a field has invalid JSON. */
export function readCommand(
  values: FormValues,
  name: string,
  command: CommandModel | undefined,
): Omit<PostEndpoints['devices/command']['input'], 'device'> {
  const model = command?.input ?? anyValueModel;
  const input = readModelField(values, 'input', 'Input', model) ?? (model.type === 'object' ? {} : undefined);
  const { keep = '', wait } = values;
  return {
    name,
    ...(input !== undefined && { input }),
    ...(wait === 'sent' && { wait }),
    ...(keep !== '' && { ifOffline: 'keep', keepMs: Number(keep) }),
  };
}

/**
 * A select, named `name`, for a command or property of a model, followed by the inputs of the selected one. If `parts`
 * is undefined, the user types the name.
 */
function CommandOrPropertySelect<Part extends { readonly title?: string }>({
  label,
  parts,
  children,
}: {
  label: string;
  parts: Readonly<Record<string, Part>> | undefined;
  children: (part: Part | undefined) => VNode;
}): VNode {
  const [name, setName] = useState(Object.keys(parts ?? {})[0] ?? '');
  return (
    <>
      <Labelled label={label}>
        {(controlProps) =>
          parts === undefined ? (
            <input {...controlProps} name="name" required autocomplete="off" spellcheck={false} />
          ) : (
            <select
              {...controlProps}
              name="name"
              value={name}
              onInput={({ currentTarget }) => setName(currentTarget.value)}
            >
              {Object.entries(parts).map(([one, part]) => (
                <option key={one} value={one}>
                  {toVisible(titleOf(one, part))}
                </option>
              ))}
            </select>
          )
        }
      </Labelled>
      <div key={name} class="stack">
        {children(findOwn(parts, name))}
      </div>
    </>
  );
}

/** Form fields to select a command of a product and enter its input. */
export function AnyCommandFields({ product }: { product: ProductModel | undefined }): VNode {
  return (
    <CommandOrPropertySelect label="Command" parts={product?.commands}>
      {(command) => <CommandFields command={command} />}
    </CommandOrPropertySelect>
  );
}

/** Reads the command from the values of `AnyCommandFields`. */
export function readAnyCommand(values: FormValues, product: ProductModel | undefined): ReturnType<typeof readCommand> {
  const { name = '' } = values;
  return readCommand(values, name, findOwn(product?.commands, name));
}

/** Returns the writable properties, or `undefined` if the model lists no properties and therefore allows any. */
export function findWritable(product: ProductModel | undefined): Readonly<Record<string, ValueModel>> | undefined {
  return (
    product?.properties &&
    Object.fromEntries(Object.entries(product.properties).filter(([, one]) => one.write === true))
  );
}

/** Whether the user can choose a command or property: the model lists at least one, or has no list and allows any. */
export function hasChoice(parts: object | undefined): boolean {
  return parts === undefined || Object.keys(parts).length > 0;
}

/** Form fields to select a writable property of a product and enter its value. */
export function AnyValueFields({ product }: { product: ProductModel | undefined }): VNode {
  return (
    <CommandOrPropertySelect label="Property" parts={findWritable(product)}>
      {(model) => (
        <ModelField fieldKey="value" name="Value" model={{ ...(model ?? anyValueModel), title: 'Value' }} isRequired />
      )}
    </CommandOrPropertySelect>
  );
}

/** Reads the values of `AnyValueFields` as an object with one property. Throws if the value is empty. */
export function readAnyValue(values: FormValues, product: ProductModel | undefined): Readonly<Record<string, unknown>> {
  const { name = '' } = values;
  const value = readModelField(values, 'value', 'Value', findOwn(product?.properties, name) ?? anyValueModel);
  if (value === undefined) throw new Error('Give a value.');
  return { [name]: value };
}
