/**
 * The form inputs of the console's visual rule editor. `Input`, `Select` and `LiteralInput` take a value and a
 * callback. The components with an `of` prop are bound to the rule's YAML text instead: `of` is a `YamlCursor` that
 * points to one field, and `of.set` edits the text, or removes the field if it is given `undefined`.
 */
import type { ComponentChildren, VNode } from 'preact';
import { useId, useLayoutEffect, useState } from 'preact/hooks';
import type { ValueModel } from '../../../src/features/devices/api/product.ts';
import { toVisible } from '../../data/format.ts';
import { Code } from '../../ui/basics.tsx';
import { unitOf } from '../devices/model-values.ts';
import { useComposer } from './composer-context.ts';
import { choicesOf, isLiteral, isNumeric, literalToTyped, typedToLiteral } from './conditions.ts';
import type { Phase } from './sources.ts';
import type { YamlCursor } from './yaml-cursor.ts';

/** A value and its label. */
export type Choice = readonly [value: string, label: string];

interface InputProps {
  readonly label: string;
  readonly value: string;
  readonly onInput: (value: string) => void;
  readonly onLeave?: () => void;
  readonly hint?: string | undefined;
  readonly suggestions?: readonly string[] | undefined;
  readonly isCode?: boolean | undefined;
  readonly isWide?: boolean | undefined;
}

/** A labelled single-line input. */
export function Input({ label, value, onInput, onLeave, hint, suggestions = [], isCode, isWide }: InputProps): VNode {
  const id = useId();
  // If `onInput` rejects a character, such as a letter in a number, no state changes and the input would keep showing
  // it. Force a render, which restores `value`.
  const [, redraw] = useState({});
  const handleInput = (typed: string): void => {
    onInput(typed);
    redraw({});
  };
  return (
    <div class={isWide === true ? 'field whole' : 'field'}>
      <label for={id}>{toVisible(label)}</label>
      <input
        id={id}
        class={isCode === true ? 'code' : undefined}
        value={value}
        placeholder={hint}
        list={suggestions.length > 0 ? `${id}-list` : undefined}
        autocomplete="off"
        spellcheck={false}
        onInput={(event) => handleInput(event.currentTarget.value)}
        onBlur={onLeave}
      />
      {suggestions.length > 0 && (
        <datalist id={`${id}-list`}>
          {suggestions.map((one) => (
            <option key={one} value={one} />
          ))}
        </datalist>
      )}
    </div>
  );
}

/** A labelled select. If the current value is not among the choices, it is added to them. */
export function Select({
  label,
  value,
  choices,
  onInput,
}: Pick<InputProps, 'label' | 'value' | 'onInput'> & { choices: readonly Choice[] }): VNode {
  const id = useId();
  const all = choices.some(([one]) => one === value) ? choices : [[value, value || 'Choose…'] as const, ...choices];
  return (
    <div class="field">
      <label for={id}>{toVisible(label)}</label>
      <select id={id} value={value} onChange={(event) => onInput(event.currentTarget.value)}>
        {all.map(([one, text]) => (
          <option key={one} value={one}>
            {toVisible(text)}
          </option>
        ))}
      </select>
    </div>
  );
}

/** Turns values into choices that use the value as the label. */
export function toChoices(values: readonly string[]): Choice[] {
  return values.map((one) => [one, one]);
}

type TextProps = Omit<InputProps, 'value' | 'onInput'> & {
  readonly of: YamlCursor;
  /** If true, the field stays in the YAML when it is empty. */
  readonly keepsEmptyField?: boolean | undefined;
  /** If true, input that spells a number or a boolean is written to the YAML as one, without quotes. */
  readonly isNumber?: boolean | undefined;
};

/**
 * Edits a scalar field of the rule. An empty field is removed only on blur, so that it keeps its line in the YAML while
 * the user retypes it.
 */
export function TextField({ of, keepsEmptyField = false, isNumber = false, ...props }: TextProps): VNode {
  // A text input cannot edit a map or a list.
  if (!of.isPlain) return <ReadOnlyField label={props.label} of={of} />;
  return (
    <Input
      {...props}
      value={of.text}
      {...(of.hasSecret && { value: '', hint: 'Stored and hidden. Type to replace it.' })}
      onInput={(typed) => of.set(isNumber ? toScalar(typed) : typed)}
      onLeave={() => !keepsEmptyField && of.value === '' && of.set(undefined)}
    />
  );
}

/**
 * Edits an expression, and suggests the fields that it can read. Those depend on `phase`, its position in the rule: on
 * the incoming event, after the window, or in an action.
 */
export function ExpressionField({ phase, ...props }: TextProps & { phase: Phase }): VNode {
  const suggestions = useComposer().suggestions[phase].list.map(({ expression }) => expression);
  return <TextField isCode isNumber suggestions={suggestions} {...props} />;
}

/** Edits a field with a fixed set of values. The first choice is the default, and is omitted from the YAML. */
export function ChoiceField({
  label,
  of,
  choices,
}: {
  label: string;
  of: YamlCursor;
  choices: readonly Choice[];
}): VNode {
  const defaultValue = choices[0]?.[0] ?? '';
  const set = (value: string): void => of.set(value === defaultValue ? undefined : toScalar(value));
  return <Select label={label} value={of.text || defaultValue} choices={choices} onInput={set} />;
}

/** Shows a value that no form can edit. It is preserved as it is. */
export function ReadOnlyField({ label, of }: { label: string; of: YamlCursor }): VNode {
  return (
    <p class="kept whole">
      <b>{toVisible(label)}</b> <Code of={of.text} /> <small>Kept as it is. Change it in the text.</small>
    </p>
  );
}

/** Shows the fields of a map that are not in `known`, read-only. */
export function OtherFields({ of, known }: { of: YamlCursor; known: readonly string[] }): VNode {
  return (
    <>
      {of.namesExcept(known).map((name) => (
        <ReadOnlyField key={name} label={name} of={of.entry(name)} />
      ))}
    </>
  );
}

/** Input for a constant of the model's type. `value` and `onInput` use expression syntax. */
export function LiteralInput({
  label,
  value,
  model,
  onInput,
}: Pick<InputProps, 'label' | 'value' | 'onInput'> & { model: ValueModel | undefined }): VNode {
  const choices = choicesOf(model)?.map((one): Choice => [one, literalToTyped(one)]);
  if (choices !== undefined) return <Select label={label} value={value} choices={choices} onInput={onInput} />;
  const range = model?.min !== undefined && model.max !== undefined ? `${model.min} to ${model.max}` : 'A number';
  const handleInput = (typed: string): void => {
    const literal = typedToLiteral(typed, model);
    if (literal !== undefined) onInput(literal);
  };
  return (
    <Input
      label={model?.unit === undefined ? label : `${label} (${unitOf(model)})`}
      value={literalToTyped(value)}
      hint={isNumeric(model) ? range : undefined}
      onInput={handleInput}
    />
  );
}

/** Edits a value that an action sends, as either a constant or an expression. */
export function ValueField({
  label,
  of,
  model,
}: {
  label: string;
  of: YamlCursor;
  model: ValueModel | undefined;
}): VNode {
  const [prefersExpression, setPrefersExpression] = useState(false);
  const isExpression = prefersExpression || !of.isPlain || !isLiteral(of.text);
  const toggleExpressionMode = (): void => {
    if (!isLiteral(of.text)) of.set(undefined);
    setPrefersExpression(!isExpression);
  };
  return (
    <div class="line" onFocusIn={() => setPrefersExpression(isExpression)}>
      {isExpression ? (
        <ExpressionField label={label} of={of} phase="action" />
      ) : (
        <LiteralInput
          label={label}
          value={of.text}
          model={model}
          onInput={(one) => of.set(one === '' ? undefined : toScalar(one))}
        />
      )}
      <button
        aria-pressed={isExpression}
        aria-label={`Expression for ${toVisible(label)}`}
        onClick={toggleExpressionMode}
      >
        Expression
      </button>
    </div>
  );
}

interface EntriesProps {
  readonly label: string;
  /** Noun for one entry in the labels, such as `header`. */
  readonly noun: string;
  readonly of: YamlCursor;
  /** Initial name and value of a new entry. */
  readonly newEntry: readonly [string, unknown];
  readonly children: (entry: YamlCursor) => ComponentChildren;
}

/** Edits a map whose keys the user chooses. */
export function Entries({ label, noun, of, newEntry: [baseName, value], children }: EntriesProps): VNode {
  const { names } = of;
  if (of.text !== '' && !of.isMap) return <ExpressionField label={label} of={of} phase="action" isWide />;
  const unusedName =
    [baseName, ...names.map((_, index) => `${baseName}${index + 2}`)].find((one) => !names.includes(one)) ?? baseName;
  return (
    <fieldset>
      <legend>{label}</legend>
      {names.map((name, index) => (
        <div key={index} class="line" role="group" aria-label={`${noun} ${index + 1}`}>
          <NameInput name={name} rename={(to) => to !== '' && !names.includes(to) && of.rename(name, to)} />
          {children(of.entry(name))}
          <RemoveButton what={`${noun} ${name}`} run={() => (names.length > 1 ? of.entry(name) : of).set(undefined)} />
        </div>
      ))}
      <div class="row">
        <button onClick={() => (of.isMap ? of.entry(unusedName).set(value) : of.set({ [unusedName]: value }))}>
          Add {noun}
        </button>
      </div>
    </fieldset>
  );
}

/** Input for the key of an entry. It commits on blur, because a half-typed key could collide with another entry. */
function NameInput({ name, rename }: { name: string; rename: (to: string) => void }): VNode {
  const [typed, setTyped] = useState(name);
  useLayoutEffect(() => setTyped(name), [name]);
  const commit = (): void => {
    setTyped(name);
    rename(typed.trim());
  };
  return <Input label="Name" value={typed} onInput={setTyped} onLeave={commit} />;
}

/** Edits a field that is either one string or a list of strings. */
export function StringListField({ label, of, hint }: { label: string; of: YamlCursor; hint: string }): VNode {
  const items = of.items.length === 0 ? [of] : of.items;
  return (
    <>
      {items.map((item, index) => (
        <div key={index} class="line">
          <TextField
            label={index === 0 ? label : `${label} ${index + 1}`}
            of={item}
            hint={hint}
            keepsEmptyField
            isCode
          />
          {items.length > 1 && <RemoveButton what={`${label} ${index + 1}`} run={() => of.removeItem(index)} />}
          {index === items.length - 1 && <button onClick={() => of.append('')}>Add another</button>}
        </div>
      ))}
    </>
  );
}

/**
 * A button that removes its row. It first moves the focus to the enclosing form, so that keyboard users do not lose
 * their place.
 */
export function RemoveButton({ what, run }: { what: string; run: () => void }): VNode {
  return (
    <button
      class="icon"
      aria-label={`Remove ${toVisible(what)}`}
      title="Remove"
      onClick={({ currentTarget }) => {
        currentTarget.closest<HTMLElement>('.step-form')?.focus({ preventScroll: true });
        run();
      }}
    >
      ✕
    </button>
  );
}

/**
 * Converts input to a number or boolean if that formats back to the same string, so that the YAML has it without
 * quotes.
 */
function toScalar(typed: string): unknown {
  if (typed === 'true' || typed === 'false') return typed === 'true';
  return Number.isFinite(Number(typed)) && String(Number(typed)) === typed ? Number(typed) : typed;
}
