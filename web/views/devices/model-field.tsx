import type { VNode } from 'preact';
import type { ValueModel } from '../../../src/features/devices/api/product.ts';
import { toVisible } from '../../data/format.ts';
import { Text } from '../../ui/basics.tsx';
import { choicesOf, findOwn, labelOf, limitsToText, sampleOf, titleOf, toFieldKey } from './model-values.ts';
import { Labelled } from './parts.tsx';

interface ModelFieldProps {
  /** Name of the input in the form. Pass the same key to `readModelField`. */
  readonly fieldKey: string;
  readonly name: string;
  readonly model: ValueModel;
  readonly isRequired: boolean;
  readonly initial?: unknown;
}

/**
 * Renders the form input for one value of a device, such as a property, a setting or the input of a command. `model` is
 * the declaration of that value in the device's product: its type, limits and unit. An object with declared fields gets
 * one input for each field. `readModelField` reads the value back from the submitted form.
 */
export function ModelField(props: ModelFieldProps): VNode {
  const { fieldKey, name, model, isRequired, initial } = props;
  if (model.type !== 'object' || model.fields === undefined) {
    const hint = [isRequired ? '' : 'optional', model.oneOf === undefined ? limitsToText(model) : ''];
    return (
      <Labelled label={labelOf(name, model)} hint={hint.filter(Boolean).join(', ')}>
        {(controlProps) => toInput({ ...controlProps, name: fieldKey, required: isRequired }, props)}
      </Labelled>
    );
  }
  const initialFields =
    typeof initial === 'object' && initial !== null ? Object.fromEntries(Object.entries(initial)) : {};
  return (
    <fieldset class="device-fields">
      <legend>
        <Text of={titleOf(name, model)} />
      </legend>
      {Object.entries(model.fields)
        .filter(([, field]) => field.write !== false)
        .map(([fieldName, field]) => (
          <ModelField
            key={fieldName}
            fieldKey={toFieldKey(fieldKey, fieldName)}
            name={fieldName}
            model={field}
            isRequired={isRequired && field.required === true}
            initial={findOwn(initialFields, fieldName)}
          />
        ))}
    </fieldset>
  );
}

/**
 * Returns the input element that suits the model's type. `attributes` has its HTML attributes. The value of a select
 * option is the index of the choice, so that its type is preserved.
 */
function toInput(
  attributes: { readonly name: string; readonly required: boolean },
  { model, initial }: ModelFieldProps,
): VNode {
  const { type, min, max, lengthMax } = model;
  const choices = choicesOf(model);
  if (choices !== undefined) {
    return (
      <select {...attributes}>
        <option value="">{attributes.required ? 'Choose…' : 'not given'}</option>
        {choices.map((one, index) => (
          <option key={index} value={index} selected={one === initial}>
            {toVisible(String(one))}
          </option>
        ))}
      </select>
    );
  }
  const text = typeof initial === 'string' || typeof initial === 'number' ? String(initial) : '';
  if (type === 'text') return <input {...attributes} defaultValue={text} maxLength={lengthMax} autocomplete="off" />;
  if (type === 'time') return <input {...attributes} type="datetime-local" step={1} />;
  if (type === 'number') {
    return <input {...attributes} type="number" step="any" min={min} max={max} defaultValue={text} />;
  }
  if (type === 'integer') {
    return <input {...attributes} type="number" min={min && Math.ceil(min)} max={max} defaultValue={text} />;
  }
  const example = type === 'any' ? '{"on": true}' : JSON.stringify(sampleOf(model, Date.now()));
  return (
    <textarea
      {...attributes}
      rows={2}
      placeholder={`JSON, such as ${example}`}
      spellcheck={false}
      defaultValue={initial === undefined ? '' : JSON.stringify(initial)}
    />
  );
}
