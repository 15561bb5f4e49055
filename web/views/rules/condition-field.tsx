/**
 * The input for a condition in the console's visual rule editor. A simple condition such as
 * `value.properties.temperature > 30` is edited as rows, one for each comparison (`Clause`), and any other as text. The
 * editor suggests the values that the condition can read, such as the properties that the model of the device's product
 * declares.
 *
 * A *presence check*, such as `has(value.properties.temperature)`, is generated before a comparison, so that the
 * comparison is false for an event without that field.
 */
import type { VNode } from 'preact';
import { useId, useState } from 'preact/hooks';
import { useComposer } from './composer-context.ts';
import {
  type Clause,
  comparisons,
  comparisonsOf,
  type Condition,
  conditionToText,
  createClause,
  findCondition,
} from './conditions.ts';
import { type Choice, Input, ReadOnlyField, LiteralInput, RemoveButton, Select } from './inputs.tsx';
import type { Suggestions, Phase } from './sources.ts';
import type { YamlCursor } from './yaml-cursor.ts';

interface ConditionProps {
  readonly label: string;
  /** The field of the rule's YAML that has the condition. */
  readonly of: YamlCursor;
  /**
   * The position of the condition in the rule, which decides what it can read: the event, also the window's results, or
   * also the alarm.
   */
  readonly phase: Phase;
  /** Message that describes the default behaviour without a condition. If undefined, the condition is required. */
  readonly textIfEmpty?: string;
  /** The part of `of` to edit. Defaults to the whole value. */
  readonly part?: { readonly text: string; readonly set: (text: string | undefined) => void };
  /**
   * True if generated checks in the rule's `where` already filter out events without the fields, so the condition needs
   * no presence checks of its own.
   */
  readonly isGuarded?: boolean;
}

/** Returns the initial comparison of a new condition. */
export function firstClause({ list, base: propertyPrefix, hasModel }: Suggestions): Clause {
  const [first] = list;
  // Compare the first suggested value. Without a product model, that may be arbitrary text such as the device id, which
  // is rarely what the user means. In that case, start with only the prefix, such as `value.properties.`, and let the
  // user type the name of a property.
  const hasUsefulDefault =
    first !== undefined && (hasModel || first.model?.type !== 'text' || first.model.oneOf !== undefined);
  return hasUsefulDefault ? createClause(first.expression, first.model) : createClause(propertyPrefix, undefined);
}

/** Returns the initial expression of a new condition. */
export function firstCondition(offers: Suggestions, withPresenceChecks = false): string {
  return conditionToText({ join: '&&', clauses: [firstClause(offers)] }, withPresenceChecks);
}

/** Edits a condition, either as rows of property, comparison and value, or as a free-form expression. */
export function ConditionField({ part, isGuarded = false, ...props }: ConditionProps): VNode {
  if (!props.of.isPlain) return <ReadOnlyField label={props.label} of={props.of} />;
  return <PlainCondition {...props} part={part ?? props.of} isGuarded={isGuarded} />;
}

type PlainProps = ConditionProps & Required<Pick<ConditionProps, 'part' | 'isGuarded'>>;

function PlainCondition({ label, phase, textIfEmpty, part, isGuarded }: PlainProps): VNode {
  const offers = useComposer().suggestions[phase];
  const [prefersExpression, setPrefersExpression] = useState(false);
  const parsedCondition = findCondition(part.text);
  const condition = prefersExpression ? undefined : parsedCondition;
  const set = (text: string): void => part.set(text === '' && textIfEmpty !== undefined ? undefined : text);
  const change = (parts: Partial<Condition>): void =>
    set(conditionToText({ join: '&&', clauses: [], ...condition, ...parts }, !isGuarded));
  const clauses = condition?.clauses ?? [];
  const onExpressionInput = (text: string): void => {
    setPrefersExpression(true);
    set(text);
  };
  return (
    <fieldset>
      <legend>{label}</legend>
      {condition === undefined && <ExpressionArea text={part.text} offers={offers} onInput={onExpressionInput} />}
      {condition?.clauses.length === 0 && textIfEmpty !== undefined && <p class="muted">{textIfEmpty}</p>}
      {clauses.length > 1 && (
        <Select
          label="What must hold"
          value={condition?.join ?? ''}
          choices={joins}
          onInput={(join) => change({ join: join === '||' ? join : '&&' })}
        />
      )}
      {clauses.map((clause, index) => (
        <div key={index} class="line" role="group" aria-label={`Comparison ${index + 1}`}>
          <ClauseInputs
            clause={clause}
            offers={offers}
            onInput={(next) => change({ clauses: clauses.with(index, next) })}
          />
          {index > 0 && (
            <button
              class="icon"
              aria-label={`Move comparison ${index + 1} up`}
              title="Move up"
              onClick={() => change({ clauses: clauses.toSpliced(index, 1).toSpliced(index - 1, 0, clause) })}
            >
              ↑
            </button>
          )}
          <RemoveButton what={`comparison ${index + 1}`} run={() => change({ clauses: clauses.toSpliced(index, 1) })} />
        </div>
      ))}
      <div class="row">
        {condition !== undefined && (
          <button onClick={() => change({ clauses: [...clauses, firstClause(offers)] })}>Add comparison</button>
        )}
        {parsedCondition !== undefined && (
          <button class="quiet" onClick={() => setPrefersExpression(!prefersExpression)}>
            {prefersExpression ? 'Use comparisons' : 'Write an expression'}
          </button>
        )}
      </div>
    </fieldset>
  );
}

const joins: readonly Choice[] = [
  ['&&', 'All of these'],
  ['||', 'Any of these'],
];

function ClauseInputs({
  clause,
  offers,
  onInput,
}: {
  clause: Clause;
  offers: Suggestions;
  onInput: (clause: Clause) => void;
}): VNode {
  const { list, base: propertyPrefix, hasModel } = offers;
  const { field, comparison, literal } = clause;
  const modelOf = (name: string) => list.find(({ expression }) => expression === name)?.model;
  const model = modelOf(field);
  // `has` accepts only a field in dot notation.
  const allowedComparisons = new Set(comparisonsOf(model).filter((one) => one !== 'has' || /\.\w*$/.test(field)));
  // Keeps the comparison and its value if the new property has the same type, and otherwise resets them.
  const selectProperty = (name: string): void => {
    const [old, next] = [model, modelOf(name)].map((one) => JSON.stringify([one?.type, one?.oneOf]));
    onInput(old === next ? { ...clause, field: name } : createClause(name, modelOf(name)));
  };
  // Without a product model, the drop-down has the choice "By its name", whose value is the bare prefix.
  const isNameTypedByUser = !hasModel && field.startsWith(propertyPrefix) && !field.includes('[');
  const choices = list.map(({ expression, label }): Choice => [expression, label]);
  return (
    <>
      <Select
        label="Property"
        value={isNameTypedByUser ? propertyPrefix : field}
        choices={hasModel ? choices : [[propertyPrefix, 'By its name'], ...choices]}
        onInput={selectProperty}
      />
      {isNameTypedByUser && (
        <Input
          label="Name of the property"
          hint="temperature"
          value={field.slice(propertyPrefix.length)}
          onInput={(name) => onInput({ ...clause, field: propertyPrefix + name.replaceAll(/[^\w.]/g, '') })}
        />
      )}
      <Select
        label="Comparison"
        value={comparison}
        choices={Object.entries(comparisons).filter(([sign]) => sign === comparison || allowedComparisons.has(sign))}
        onInput={(sign) => onInput({ ...clause, comparison: sign })}
      />
      {comparison !== 'has' && (
        <LiteralInput
          label="Value"
          value={literal}
          model={/^\w/.test(comparison) ? { type: 'text' } : model}
          onInput={(value) => onInput({ ...clause, literal: value })}
        />
      )}
    </>
  );
}

function ExpressionArea({
  text,
  offers,
  onInput,
}: {
  text: string;
  offers: Suggestions;
  onInput: (text: string) => void;
}): VNode {
  const id = useId();
  const insert = (expression: string): void => {
    const area = document.getElementById(id);
    if (!(area instanceof HTMLTextAreaElement)) return;
    area.setRangeText(expression, area.selectionStart, area.selectionEnd, 'end');
    area.focus();
    onInput(area.value);
  };
  return (
    <div class="field whole">
      <label for={id}>Expression</label>
      <textarea
        id={id}
        rows={2}
        spellcheck={false}
        value={text}
        onInput={(event) => onInput(event.currentTarget.value)}
      />
      <Select
        label="Insert a field"
        value=""
        choices={offers.list.map(({ expression, label }) => [expression, label])}
        onInput={insert}
      />
    </div>
  );
}
