import type { ComponentChildren, RefObject, VNode } from 'preact';
import { useContext, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { JsonSchema } from '../../src/config/json-schema.ts';
import { Code } from '../ui/basics.tsx';
import { FieldError, type FormTools, formTools, Help, Section, type FormField } from './form-frame.tsx';
import { findInputKind, type FormSchema, isContainer, itemSchemaOf, nameToLabel } from './form-schema.ts';
import {
  createBlankValue,
  chooseAlternative,
  findKey,
  isBlank,
  isRecord,
  listFields,
  listCommonChoices,
  toFields,
  toItems,
  withValue,
} from './form-values.ts';
import { ChoiceInput, ChoicesInput, TextInput } from './plain-inputs.tsx';
import type { Path } from './yaml-edit.ts';

interface SchemaFormProps extends FormTools {
  readonly schema: JsonSchema;
  readonly value: unknown;
  /** Called for each edit. A value of `undefined` removes the entry. The path is empty if the whole value changes. */
  readonly onChange: (path: Path, value: unknown) => void;
  /**
   * Label of the input, if the schema is not a group of fields.
   * @defaultValue the title of the schema
   */
  readonly label?: string;
}

/**
 * A form that is generated from a JSON Schema. It is fully controlled and stores no copy of the value, so a text editor
 * beside it can change the same value.
 *
 * `Input` selects a component for the kind of each schema: `AnyOfInput` for `anyOf`, `GroupInput` for an object with
 * known fields, `MapInput` for a map, `List` for an array, and the plain inputs for scalars. The containers call
 * `Input` recursively. Each component receives a `FormField`, which is one value with its schema, its label and a
 * `change` callback. It reports edits with a path relative to its own value, where `[]` means the whole value, so that
 * `onChange` receives a narrow change wherever possible.
 */
export function SchemaForm({ schema: jsonSchema, value, onChange, label, ...tools }: SchemaFormProps): VNode {
  const schema = toFormSchema(jsonSchema);
  const slot = { schema, value, path: [], label: label ?? schema.title ?? 'Value', change: onChange };
  return (
    <formTools.Provider value={tools}>
      <div class="schema-form">{findInputKind(schema) === 'group' ? <Fields {...slot} /> : <Input {...slot} />}</div>
    </formTools.Provider>
  );
}

/** Only changes the type: a `FormSchema` is a JSON Schema with further optional keywords. */
function toFormSchema(schema: JsonSchema): FormSchema;
function toFormSchema(schema: object): object {
  return schema;
}

function Input(slot: FormField): VNode {
  const kind = findInputKind(slot.schema);
  if (kind === 'either') return <AnyOfInput {...slot} />;
  if (kind === 'choice') return <ChoiceInput {...slot} />;
  if (kind === 'group') return <GroupInput {...slot} />;
  if (kind === 'map') return <MapInput {...slot} />;
  if (kind === 'list') {
    return itemSchemaOf(slot.schema).enum === undefined ? <ListInput {...slot} /> : <ChoicesInput {...slot} />;
  }
  return <TextInput {...slot} />;
}

const titlesByInputKind = { either: 'Value', choice: 'Choice', group: 'Fields', map: 'Named values', list: 'List' };

function choiceToTitle(schema: FormSchema): string {
  const kind = findInputKind(schema) ?? 'text';
  if (schema.title !== undefined) return schema.title;
  if (schema.type === 'boolean') return 'Yes or no';
  return kind === 'text' || kind === 'number' ? nameToLabel(schema.format ?? kind) : titlesByInputKind[kind];
}

/** Input for `anyOf`: the input of the current choice, with a drop-down to switch to another. */
function AnyOfInput(slot: FormField): VNode {
  const { schema, value, label, change } = slot;
  const { anyOf = [], description, examples } = schema;
  // Index in `anyOf` of the choice that was shown last, or -1 at first.
  const [preferred, setPreferred] = useState(-1);
  const chosen = chooseAlternative(schema, value, anyOf[preferred]);
  const index = anyOf.indexOf(chosen);
  // Remember the current choice, so that it stays selected when the user empties the input.
  useLayoutEffect(() => setPreferred(index), [index]);
  const offered = new Set([...listCommonChoices(schema), chosen]);
  const choose = (next: number): void => {
    const choice = anyOf[next] ?? {};
    setPreferred(next);
    change([], isContainer(choice) ? createBlankValue(choice) : undefined);
  };
  const tools = offered.size > 1 && (
    <select
      aria-label={`Form of ${label}`}
      value={index}
      onChange={({ currentTarget }) => choose(Number(currentTarget.value))}
    >
      {anyOf.map(
        (choice, at) =>
          offered.has(choice) && (
            <option key={at} value={at}>
              {choiceToTitle(choice)}
            </option>
          ),
      )}
    </select>
  );
  const outerKeywords = { default: schema.default, ...(description && { description }), ...(examples && { examples }) };
  return <Input {...slot} schema={{ ...chosen, ...outerKeywords }} labelControls={tools || slot.labelControls} />;
}

/** A nested group of fields. An optional group starts collapsed unless it has a value. */
function GroupInput(slot: FormField): VNode {
  const { value, isRequired, isContainerItem: isBare, labelControls: tools, label, schema, path } = slot;
  const [isOpen, setOpen] = useState(!isBlank(value));
  // A group cannot be collapsed if it is an item of a list or map, if it is required, or if it has controls beside its
  // label, such as the drop-down of `AnyOfInput`.
  if (isBare === true || isRequired === true || Boolean(tools)) {
    return (
      <Section slot={slot}>
        <Fields {...slot} />
      </Section>
    );
  }
  return (
    <div class="form-section" role="group" aria-label={label}>
      <Collapsible title={label} isOpen={isOpen} setOpen={setOpen}>
        <Help text={schema.description} />
        <Fields {...slot} />
      </Collapsible>
      <FieldError path={path} />
    </div>
  );
}

function Collapsible(props: {
  title: string;
  isOpen: boolean;
  setOpen: (isOpen: boolean) => void;
  children: ComponentChildren;
}): VNode {
  return (
    <details open={props.isOpen} onToggle={({ currentTarget }) => props.setOpen(currentTarget.open)}>
      <summary>{props.title}</summary>
      {props.isOpen && <div class="form-folded">{props.children}</div>}
    </details>
  );
}

/** Largest number of fields that a group shows without collapsing any, unless its schema lists the `main` fields. */
const uncollapsedFieldsMax = 6;

/**
 * Reports a change of one field of a group, or of the part of that field at `subPath`. A nested group is removed with
 * its last field.
 *
 * A group may be written as a scalar, which is shorthand for the field that `schema.short` names. A change of that
 * field keeps the shorthand, and a change of any other field expands it to an object.
 */
function changeField({ schema, value, path, change }: FormField, key: string, subPath: Path, next: unknown): void {
  const replacesWholeField = subPath.length === 0;
  if (isRecord(value)) {
    const removesLastField =
      replacesWholeField && next === undefined && Object.keys(value).every((other) => other === key);
    if (removesLastField && path.length > 0) change([], undefined);
    else change([key, ...subPath], next);
  } else if (replacesWholeField && key === schema.short) change([], next);
  else change([], withValue(toFields(schema, value), [key, ...subPath], next));
}

/**
 * The inputs of a group's fields. Fields that are not in the schema's `main`, not required and not set are collapsed
 * under "More fields".
 */
function Fields(slot: FormField): VNode {
  const { schema, path } = slot;
  const { main, required = [] } = schema;
  const value = toFields(schema, slot.value);
  const fields = listFields(schema, value);
  const [isOpen, setOpen] = useState(false);
  // Fields that are shown above the collapsed section because they have had a value. None is added while that section
  // is open, so that a field does not move while the user types in it.
  const fieldsWithValue = useRef(new Set<string>()).current;
  if (!isOpen) {
    for (const [name, field] of fields) if (findKey(value, name, field) !== undefined) fieldsWithValue.add(name);
  }
  const isShown = ([name]: (typeof fields)[number]): boolean =>
    fieldsWithValue.has(name) ||
    required.includes(name) ||
    (main?.includes(name) ?? fields.length <= uncollapsedFieldsMax);
  const toInput = ([name, field]: (typeof fields)[number]): VNode => {
    const key = findKey(value, name, field) ?? name;
    return (
      <Input
        key={name}
        schema={field}
        value={Object.hasOwn(value, key) ? value[key] : undefined}
        path={[...path, key]}
        label={field.title ?? nameToLabel(name)}
        isRequired={required.includes(name)}
        change={(below, next) => changeField(slot, key, below, next)}
      />
    );
  };
  const canCollapse = main !== undefined || required.length > 0;
  const collapsedFields = canCollapse ? fields.filter((field) => !isShown(field)) : [];
  return (
    <>
      <div class="form-fields">{fields.filter((field) => !collapsedFields.includes(field)).map(toInput)}</div>
      <UnknownFields {...slot} />
      {collapsedFields.length > 0 && (
        <Collapsible title={`More fields (${collapsedFields.length})`} isOpen={isOpen} setOpen={setOpen}>
          <div class="form-fields">{collapsedFields.map(toInput)}</div>
        </Collapsible>
      )}
    </>
  );
}

function UnknownFields({ schema: { properties = {} }, value, change }: FormField): VNode | null {
  if (useContext(formTools).showsUnknown !== true || !isRecord(value)) return null;
  const knownKeys = new Set(Object.entries(properties).map(([name, field]) => findKey(value, name, field)));
  return (
    <>
      {Object.keys(value)
        .filter((key) => !knownKeys.has(key))
        .slice(0, 20)
        .map((key) => (
          <p key={key} class="row muted">
            <span>
              The form has no field <Code of={key} /> here.
            </span>
            <button type="button" aria-label={`Remove ${key}`} onClick={() => change([key], undefined)}>
              Remove
            </button>
          </p>
        ))}
    </>
  );
}

/**
 * Number of items that a list or map shows at first, and adds for each "Show more". More would slow down each
 * keystroke. The YAML text has all of them.
 */
const itemsStep = 50;

interface Row {
  readonly input: VNode;
  readonly name?: VNode;
  readonly remove: (() => void) | undefined;
}

/**
 * Moves the focus to the new item after "Add", and to the "Add" button after "Remove". Call the returned function
 * before the change.
 */
function useRowFocus(count: number): readonly [RefObject<HTMLDivElement | null>, () => void] {
  const container = useRef<HTMLDivElement>(null);
  const countBeforeChange = useRef<number | undefined>(undefined);
  useLayoutEffect(() => {
    if (countBeforeChange.current === undefined) return;
    const rows =
      count > countBeforeChange.current ? [...(container.current?.querySelectorAll(':scope > .form-item') ?? [])] : [];
    const target =
      rows.at(-1)?.querySelector<HTMLElement>('input, textarea, select') ??
      container.current?.querySelector<HTMLElement>(':scope > .row > button');
    target?.focus();
    if (target instanceof HTMLInputElement) target.select();
    countBeforeChange.current = undefined;
  }, [count]);
  return [container, () => void (countBeforeChange.current = count)];
}

/** The rows of a list or map, with the buttons to add and remove them. */
function Rows(props: { slot: FormField; count: number; toRow: (index: number) => Row; add: () => void }): VNode {
  const { slot, count, toRow, add } = props;
  const [visibleMax, setVisibleMax] = useState(itemsStep);
  const [container, moveFocus] = useRowFocus(count);
  const noun = nounOf(slot);
  const isLarge = hasContainerItems(slot.schema);
  const toItem = (index: number): VNode => {
    const { input, name, remove } = toRow(index);
    return (
      <div key={index} class={isLarge ? 'form-item large' : 'form-item'}>
        {name}
        {input}
        {remove !== undefined && (
          <button type="button" aria-label={`Remove ${noun} ${index + 1}`} onClick={() => (moveFocus(), remove())}>
            Remove
          </button>
        )}
      </div>
    );
  };
  return (
    <Section slot={slot} hidesError={count > 0 && slot.schema.items !== undefined}>
      <div ref={container} class="form-items">
        {Array.from({ length: Math.min(count, visibleMax) }, (_, index) => toItem(index))}
        <div class="row">
          {count > visibleMax ? (
            <button type="button" onClick={() => setVisibleMax(visibleMax + itemsStep)}>
              Show more of {count}
            </button>
          ) : (
            <button type="button" onClick={() => (moveFocus(), setVisibleMax(Math.max(visibleMax, count + 1)), add())}>
              Add {noun}
            </button>
          )}
        </div>
      </div>
    </Section>
  );
}

/** True if the items are groups, maps or lists rather than scalars. */
function hasContainerItems(schema: FormSchema): boolean {
  const item = itemSchemaOf(schema);
  return isContainer(listCommonChoices(item)[0] ?? item);
}

function nounOf({ schema }: FormField): string {
  return schema.noun ?? (schema.items === undefined ? 'entry' : 'item');
}

/** Input for a list. A list of scalars always shows at least one input, so that the first value needs no click. */
function ListInput(slot: FormField): VNode {
  const { schema, value, path, label, change } = slot;
  const item = { ...itemSchemaOf(schema), ...(schema.examples && { examples: schema.examples }) };
  const hasScalarItems = !hasContainerItems(schema);
  const items = toItems(value);
  const count = Math.max(items.length, hasScalarItems ? 1 : 0);
  // Reports a change of one item. An emptied item stays as a blank row, except that emptying the only scalar removes
  // the list. If the schema accepts a single item in place of a list (`isSingle`), a value that is written that way
  // keeps its form.
  const changeItem = (index: number, below: Path, newValue: unknown): void => {
    const isEmptied = below.length === 0 && newValue === undefined;
    const next = isEmptied ? createBlankValue(item) : newValue;
    if (isEmptied && hasScalarItems && count === 1) change([], undefined);
    else if (Array.isArray(value)) change([index, ...below], next);
    else if (schema.isSingle === true && (hasScalarItems || !isBlank(next))) change(below, next);
    else change([], withValue(items, [index, ...below], next));
  };
  const add = (): void => {
    // If the value is an array with an item for each row, append to it. Otherwise write the whole list, including a
    // blank item for the empty input that was shown.
    if (Array.isArray(value) && value.length === count) change([count], createBlankValue(item));
    else change([], [...items, ...Array.from({ length: count + 1 - items.length }, () => createBlankValue(item))]);
  };
  const toRow = (index: number): Row => ({
    input: (
      <Input
        isContainerItem
        schema={item}
        value={items[index]}
        path={[...path, index]}
        label={
          hasScalarItems && index === 0 ? label : `${hasScalarItems ? label : nameToLabel(nounOf(slot))} ${index + 1}`
        }
        change={(below, next) => changeItem(index, below, next)}
      />
    ),
    remove: hasScalarItems && count === 1 ? undefined : () => change(count === 1 ? [] : [index], undefined),
  });
  return <Rows slot={slot} count={count} toRow={toRow} add={add} />;
}

/** Input for a map, whose keys the user chooses. */
function MapInput(slot: FormField): VNode {
  const { schema, value, path, change } = slot;
  const { onRename } = useContext(formTools);
  const [item, noun] = [itemSchemaOf(schema), nounOf(slot)];
  const entries = isRecord(value) ? Object.entries(value) : [];
  const names = new Set(entries.map(([name]) => name));
  const add = (): void => {
    let number = entries.length + 1;
    while (names.has(`${noun}${number}`)) number += 1;
    if (isRecord(value)) change([`${noun}${number}`], createBlankValue(item));
    else change([], { [`${noun}${number}`]: createBlankValue(item) });
  };
  const rename = (old: string, name: string): void => {
    if (onRename !== undefined) onRename([...path, old], name);
    else change([], Object.fromEntries(entries.map(([key, inner]) => [key === old ? name : key, inner])));
  };
  const toRow = (index: number): Row => {
    const [name, inner] = entries[index] ?? [''];
    const label = `Name of ${noun} ${index + 1}`;
    return {
      name: <EntryName name={name} label={label} taken={names} rename={(next) => rename(name, next)} />,
      input: (
        <Input
          isContainerItem
          schema={item}
          value={inner}
          path={[...path, name]}
          label={`${nameToLabel(noun)} ${index + 1}`}
          change={(below, next) =>
            change([name, ...below], below.length === 0 ? (next ?? createBlankValue(item)) : next)
          }
        />
      ),
      remove: () => change(entries.length === 1 ? [] : [name], undefined),
    };
  };
  return <Rows slot={slot} count={entries.length} toRow={toRow} add={add} />;
}

/**
 * Input for the key of a map entry. It renames only when the edit is committed, because a partly typed name may be that
 * of another entry.
 */
function EntryName(props: {
  name: string;
  label: string;
  taken: ReadonlySet<string>;
  rename: (name: string) => void;
}): VNode {
  const { name, label, taken, rename } = props;
  const [typed, setTyped] = useState(name);
  useLayoutEffect(() => setTyped(name), [name]);
  const isRefused = (text: string): boolean => text.trim() !== name && (text.trim() === '' || taken.has(text.trim()));
  return (
    <div class="form-field form-name">
      <input
        aria-label={label}
        aria-invalid={isRefused(typed)}
        placeholder="Name"
        value={typed}
        autocomplete="off"
        spellcheck={false}
        onInput={({ currentTarget }) => setTyped(currentTarget.value)}
        onChange={({ currentTarget: { value } }) => isRefused(value) || value.trim() === name || rename(value.trim())}
      />
      {isRefused(typed) && <small class="fault">Give a name that no other entry has.</small>}
    </div>
  );
}
