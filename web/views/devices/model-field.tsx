import type { VNode } from 'preact';
import type { ValueModel } from '../../../src/features/devices/api/product.js';
import { toVisible } from '../../data/format.js';
import { Text } from '../../ui/basics.js';
import { choicesOf, findOwn, labelOf, limitsToText, sampleOf, titleOf, toFieldKey } from './model-values.js';
import { Labelled } from './parts.js';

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
        {(own) => toInput({ ...own, name: fieldKey, required: isRequired }, props)}
      </Labelled>
    );
  }
  const given = typeof initial === 'object' && initial !== null ? Object.fromEntries(Object.entries(initial)) : {};
  return (
    <fieldset class="device-fields">
      <legend>
        <Text of={titleOf(name, model)} />
      </legend>
      {Object.entries(model.fields)
        .filter(([, field]) => field.write !== false)
        .map(([own, field]) => (
          <ModelField
            key={own}
            fieldKey={toFieldKey(fieldKey, own)}
            name={own}
            model={field}
            isRequired={isRequired && field.required === true}
            initial={findOwn(given, own)}
          />
        ))}
    </fieldset>
  );
}

/**
 * Returns the input element that suits the model's type. `own` has its HTML attributes. The value of a select option is
 * the index of the choice, so that its type is preserved.
 */
function toInput(
  own: { readonly name: string; readonly required: boolean },
  { model, initial }: ModelFieldProps,
): VNode {
  const { type, min, max, lengthMax } = model;
  const choices = choicesOf(model);
  if (choices !== undefined) {
    return (
      <select {...own}>
        <option value="">{own.required ? 'Choose…' : 'not given'}</option>
        {choices.map((one, index) => (
          <option key={index} value={index} selected={one === initial}>
            {toVisible(String(one))}
          </option>
        ))}
      </select>
    );
  }
  const text = typeof initial === 'string' || typeof initial === 'number' ? String(initial) : '';
  if (type === 'text') return <input {...own} defaultValue={text} maxLength={lengthMax} autocomplete="off" />;
  if (type === 'time') return <input {...own} type="datetime-local" step={1} />;
  if (type === 'number') return <input {...own} type="number" step="any" min={min} max={max} defaultValue={text} />;
  if (type === 'integer') {
    return <input {...own} type="number" min={min && Math.ceil(min)} max={max} defaultValue={text} />;
  }
  const example = type === 'any' ? '{"on": true}' : JSON.stringify(sampleOf(model, Date.now()));
  return (
    <textarea
      {...own}
      rows={2}
      placeholder={`JSON, such as ${example}`}
      spellcheck={false}
      defaultValue={initial === undefined ? '' : JSON.stringify(initial)}
    />
  );
}
