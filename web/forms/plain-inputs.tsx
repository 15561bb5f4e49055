/**
 * The inputs of `SchemaForm` for values without nested fields. Each takes a `FormField`, which holds one value of the
 * form with its schema, its label and a `change` callback. `change([], value)` replaces that value, and `undefined`
 * removes it.
 */
import type { ComponentChildren, VNode } from 'preact';
import { useContext, useId, useState } from 'preact/hooks';
import { FieldError, formTools, Help, Section, type FormField } from './form-frame.tsx';
import { findInputKind, type FormSchema, itemSchemaOf } from './form-schema.ts';
import { describeExternalSource, isBlank, matchesEnumValue, textToValue, toItems, valueToText } from './form-values.ts';

interface ControlProps {
  readonly id: string;
  readonly 'aria-label': string | undefined;
  readonly 'aria-describedby': string;
  readonly 'aria-required': boolean;
  readonly 'aria-invalid': boolean;
}

/**
 * Surrounds a control with its label, error and help, and passes it the attributes that link them. For an item of a
 * list or map, the container shows the label and the help instead.
 */
function Labelled({
  slot,
  children,
}: {
  slot: FormField;
  children: (props: ControlProps) => ComponentChildren;
}): VNode {
  const id = useId();
  const { label, schema, path, labelControls: tools, isContainerItem = false, isRequired = false } = slot;
  const isInvalid = useContext(formTools).findError?.(path) !== undefined;
  return (
    <div class="form-field">
      <div class="form-label">
        {!isContainerItem && <label for={id}>{label}</label>}
        {!isContainerItem && isRequired && <i aria-hidden="true">required</i>}
        {tools}
      </div>
      {children({
        id,
        'aria-label': isContainerItem ? label : undefined,
        'aria-describedby': `${id}-fault ${id}-help`,
        'aria-required': isRequired,
        'aria-invalid': isInvalid,
      })}
      <FieldError id={`${id}-fault`} path={path} />
      {!isContainerItem && <Help id={`${id}-help`} text={schema.description} />}
    </div>
  );
}

const examples: Readonly<Record<string, string>> = { duration: '30s, 5m or 1h', size: '64KiB or 10MiB' };

function toPlaceholder(schema: FormSchema): string {
  const { minimum, maximum, format = '' } = schema;
  if (!isBlank(schema.default)) return `Default: ${valueToText(schema.default)}`;
  const example = schema.examples?.[0] ?? examples[format];
  if (example !== undefined) return `Such as ${example}`;
  return minimum !== undefined && maximum !== undefined ? `${minimum} to ${maximum}` : '';
}

/** Input for a string, number, duration, size or secret. */
export function TextInput(slot: FormField): VNode {
  const { schema, value, path, change } = slot;
  const { suggest } = useContext(formTools);
  const [typed, setTyped] = useState('');
  // Describes where the value comes from if the document only refers to it, such as a file. The input then stays empty.
  const externalSource = describeExternalSource(schema, value);
  const valueText = externalSource === undefined ? valueToText(value) : '';
  // Show the text as typed while it still means the same value, so that `1.0` does not turn into `1` while the user
  // types `1.05`.
  const text = valueToText(textToValue(schema, typed)) === valueText ? typed : valueText;
  const suggestions = [...(suggest?.(path) ?? []), ...(schema.offers ?? [])].slice(0, 500);
  const commonProps = {
    value: text,
    placeholder: externalSource === undefined ? toPlaceholder(schema) : `${externalSource}. Type to replace it.`,
    spellcheck: false,
    class: schema.format === 'expression' || schema.format === 'pem' ? 'code' : undefined,
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) => {
      setTyped(currentTarget.value);
      change([], textToValue(schema, currentTarget.value));
    },
  };
  const control = (props: ControlProps): VNode => {
    if (schema.format === 'pem' || text.includes('\n')) return <textarea {...props} {...commonProps} rows={3} />;
    if (schema.format === 'secret') {
      return <input {...props} {...commonProps} type="password" autocomplete="new-password" />;
    }
    const isNonNegativeNumber = findInputKind(schema) === 'number' && (schema.minimum ?? -1) >= 0;
    const list = suggestions.length === 0 ? undefined : `${props.id}-offers`;
    return (
      <>
        <input
          {...props}
          {...commonProps}
          autocomplete="off"
          inputMode={isNonNegativeNumber ? 'decimal' : undefined}
          list={list}
        />
        {list !== undefined && (
          <datalist id={list}>
            {suggestions.map((word) => (
              <option key={word} value={word} />
            ))}
          </datalist>
        )}
      </>
    );
  };
  return <Labelled slot={slot}>{control}</Labelled>;
}

function wordToTitle({ titles }: FormSchema, word: unknown): string {
  if (typeof word === 'boolean') return word ? 'Yes' : 'No';
  const text = valueToText(word);
  return titles !== undefined && Object.hasOwn(titles, text) ? (titles[text] ?? text) : text;
}

/**
 * Drop-down for an enum or a boolean. A value that is not in the schema stays selectable, so that the form changes
 * nothing by itself.
 */
export function ChoiceInput(slot: FormField): VNode {
  const { schema, value, isRequired, change } = slot;
  const allowedValues = schema.enum ?? [true, false];
  const chosen = allowedValues.find((word) => matchesEnumValue(word, value)) ?? value;
  const options = [...new Set([...allowedValues, ...(isBlank(chosen) ? [] : [chosen])])];
  const emptyLabel = isRequired === true ? 'Choose…' : 'Not set';
  return (
    <Labelled slot={slot}>
      {(props) => (
        <select
          {...props}
          value={valueToText(chosen)}
          onChange={({ currentTarget }) =>
            change(
              [],
              options.find((word) => valueToText(word) === currentTarget.value),
            )
          }
        >
          {(isRequired !== true || isBlank(chosen)) && (
            <option value="">
              {schema.default === undefined ? emptyLabel : `Default: ${wordToTitle(schema, schema.default)}`}
            </option>
          )}
          {options.map((word) => (
            <option key={valueToText(word)} value={valueToText(word)}>
              {wordToTitle(schema, word)}
            </option>
          ))}
        </select>
      )}
    </Labelled>
  );
}

/** Checkboxes for a list of enum values. */
export function ChoicesInput(slot: FormField): VNode {
  const item = itemSchemaOf(slot.schema);
  const selectedValues = toItems(slot.value);
  const toggle = (word: unknown): void => {
    const next = selectedValues.includes(word)
      ? selectedValues.filter((other) => other !== word)
      : [...selectedValues, word];
    slot.change([], next.length === 0 ? undefined : next);
  };
  return (
    <Section slot={slot}>
      <div class="form-choices">
        {[...new Set([...(item.enum ?? []), ...selectedValues])].map((word) => (
          <label key={valueToText(word)}>
            <input type="checkbox" checked={selectedValues.includes(word)} onChange={() => toggle(word)} />
            {wordToTitle(item, word)}
          </label>
        ))}
      </div>
    </Section>
  );
}
