import type { ComponentChildren, VNode } from 'preact';
import { useRef, useState } from 'preact/hooks';
import { valueAt } from '../../forms/yaml-edit.ts';
import { type ActionKind, actionKinds } from './action-kinds.ts';
import { type ComposerState, useComposer } from './composer-context.ts';
import { ConditionField } from './condition-field.tsx';
import { ChoiceField, ExpressionField, OtherFields, RemoveButton, TextField } from './inputs.tsx';
import { conditionToWords } from './sources.ts';
import type { YamlCursor } from './yaml-cursor.ts';
import { ValuesField } from './stage-forms.tsx';
import { StepCard } from './step-card.tsx';
import { countAction, type StepCounts } from './step-counts.ts';

interface StepListProps {
  /** Id of the list in the notation that nodes use, such as `steps.2.else`. */
  readonly id: string;
  /** The field of the rule's YAML that has the list. */
  readonly of: YamlCursor;
  readonly label: string;
  /** Label of the button that adds a step. */
  readonly add: string;
  /** Whether an empty list shows its add button. If false, an empty list renders nothing. */
  readonly showsIfEmpty?: boolean;
}

/**
 * One list of steps in the composer, the console's visual rule editor, such as a rule's `steps`, `parallel` or
 * `escalate`. A step is an action, a delay, a condition or a group, and can contain further lists. Steps can be added,
 * removed, and reordered by buttons or by dragging. Each change edits the rule's YAML text directly.
 */
export function StepList({ id, of, label, add: addLabel, showsIfEmpty = true }: StepListProps): VNode | null {
  const composer = useComposer();
  const { openCardId: open, setOpenCardId: setOpen, announce } = composer;
  const draggedIndex = useRef<number | undefined>(undefined);
  const { items } = of;
  if (items.length === 0 && !showsIfEmpty) return null;
  const idOf = (index: number): string => `${id}.${index + 1}`;
  const move = (from: number, to: number, focusSuffix: string): void => {
    if (to < 0 || to >= items.length || to === from) return;
    of.move(from, to);
    // The list `escalate` has the steps that run while an alarm stays unacknowledged, each with its delay in the field
    // `after`. The delays must increase, so they stay in place while the steps move.
    for (const [index, item] of id === 'escalate' ? items.entries() : []) {
      of.entry(index).field('after').set(item.field('after').value);
    }
    if (open.startsWith(`${id}.`)) setOpen(open === idOf(from) ? idOf(to) : '');
    announce(`The step is now number ${to + 1} of ${items.length}.`, `${idOf(to)}${focusSuffix}`);
  };
  const remove = (index: number): void => {
    of.removeItem(index);
    if (open.startsWith(`${id}.`)) setOpen('');
    announce('The step is removed.', `${id} add`);
  };
  const append = ({ name, title, create }: ActionKind): void => {
    // New escalations are 15 minutes apart.
    of.append({ ...(id === 'escalate' && { after: `${15 * (items.length + 1)}m` }), [name]: create(composer) });
    setOpen(idOf(items.length));
    announce(`${title} is added.`, idOf(items.length));
  };
  return (
    <div class="step-list">
      {items.length > 0 && <h3>{label}</h3>}
      {items.length > 0 && (
        <ol aria-label={label} class={id.endsWith('parallel') ? 'beside' : undefined}>
          {items.map((item, index) => (
            <li
              key={index}
              onDragOver={(event) => draggedIndex.current !== undefined && event.preventDefault()}
              onDrop={() => draggedIndex.current !== undefined && move(draggedIndex.current, index, '')}
              onDragEnd={() => (draggedIndex.current = undefined)}
            >
              <ListedStep
                id={idOf(index)}
                of={item}
                number={index + 1}
                onDragStart={() => (draggedIndex.current = index)}
              >
                {items.length > 1 && <MoveButtons id={idOf(index)} index={index} count={items.length} move={move} />}
                <RemoveButton what={`step ${index + 1}`} run={() => remove(index)} />
              </ListedStep>
            </li>
          ))}
        </ol>
      )}
      <Palette id={id} label={addLabel} onChoose={append} />
    </div>
  );
}

interface MoveProps {
  readonly id: string;
  readonly index: number;
  readonly count: number;
  /**
   * Moves a step. `focusSuffix` is appended to the step's new id to name the element that gets the focus, such as `'
   * up'`.
   */
  readonly move: (from: number, to: number, focusSuffix: string) => void;
}

function MoveButtons({ id, index, count, move }: MoveProps): VNode {
  const button = (word: string, sign: string, to: number): VNode => (
    <button
      class="icon"
      data-focus={`${id} ${word}`}
      aria-label={`Move step ${index + 1} ${word}`}
      title={`Move ${word}`}
      aria-disabled={to < 0 || to >= count}
      onClick={() => move(index, to, ` ${word}`)}
    >
      {sign}
    </button>
  );
  return (
    <>
      {button('up', '↑', index - 1)}
      {button('down', '↓', index + 1)}
    </>
  );
}

/** The add button of a list, which expands into one button for each kind of step. */
function Palette({ id, label, onChoose }: { id: string; label: string; onChoose: (kind: ActionKind) => void }): VNode {
  const [isOpen, setOpen] = useState(false);
  const choose = (kind: ActionKind): void => {
    setOpen(false);
    onChoose(kind);
  };
  return (
    <div class="palette">
      <button class="add" data-focus={`${id} add`} aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        {label}
      </button>
      {isOpen && (
        <div role="group" aria-label="Kinds of actions">
          {actionKinds.map((kind) => (
            <button key={kind.name} onClick={() => choose(kind)}>
              {kind.title}
            </button>
          ))}
        </div>
      )}
    </div>
  );
}

/** The fields that any step can have besides its action. */
const stepFields = ['name', 'if', 'else', 'forEach', 'select', 'retry', 'onFailure', 'optional', 'after'];

interface ListedProps {
  readonly id: string;
  readonly of: YamlCursor;
  readonly number: number;
  readonly onDragStart: () => void;
  /** The buttons in the card's header. */
  readonly children: ComponentChildren;
}

function ListedStep({ id, of, number, onDragStart, children }: ListedProps): VNode {
  const composer = useComposer();
  const kind = actionKinds.find(({ name }) => of.field(name).isGiven) ?? toCustomKind(of);
  const { name, title, Form, isGroup = false } = kind;
  const action = of.field(name);
  const isOpen = composer.openCardId === id;
  const lists = (
    <>
      {isGroup && (
        <StepList
          id={`${id}.${name}`}
          of={action}
          label={name === 'steps' ? 'In order' : 'Side by side'}
          add="Add to the group"
        />
      )}
      <StepList
        id={`${id}.else`}
        of={of.field('else')}
        label="Otherwise"
        add="Add action for otherwise"
        showsIfEmpty={isOpen && of.field('if').isGiven}
      />
      <StepList
        id={`${id}.onFailure`}
        of={of.field('onFailure')}
        label="If this step fails"
        add="Add action if this step fails"
        showsIfEmpty={isOpen}
      />
    </>
  );
  return (
    <StepCard
      id={id}
      onDragStart={onDragStart}
      title={`${number}. ${title}`}
      tone={name === 'where' || name === 'delay' ? 'warn' : 'good'}
      summary={describeStep(of, kind, composer)}
      fields={[of]}
      counts={isGroup ? undefined : findActionCounts(id, of, composer)}
      tools={children}
      below={lists}
    >
      {/^escalate\.\d+$/.test(id) && <TextField label="Time since the raise" of={of.field('after')} keepsEmptyField />}
      {Form !== undefined && <Form of={action} />}
      <OtherFields of={of} known={actionKinds.includes(kind) ? [...stepFields, name] : stepFields} />
      <StepOptions of={of} />
    </StepCard>
  );
}

/**
 * Returns the kind of a step that is not built in: a custom step of the application, or one with only `name` and
 * `select`.
 */
function toCustomKind(step: YamlCursor): ActionKind {
  const [name] = step.namesExcept(stepFields);
  return { name: name ?? 'select', title: name ?? 'Compute a value', create: () => undefined };
}

function describeStep(step: YamlCursor, { name, describe }: ActionKind, composer: ComposerState): string {
  const [condition, after, items] = [step.field('if').text, step.field('after').text, step.field('forEach').text];
  const parts = [
    after && `After ${after}`,
    items && `For each of ${items}`,
    condition && `If ${conditionToWords(condition, composer.suggestions.action)}`,
    describe?.(step.field(name), composer) ?? step.field(name).text,
  ];
  return parts.filter(Boolean).join(' · ');
}

function StepOptions({ of }: { of: YamlCursor }): VNode {
  const [hasOptions] = useState(
    ['name', 'forEach', 'select', 'retry', 'optional'].some((name) => of.field(name).isGiven),
  );
  const retry = of.field('retry');
  return (
    <>
      <ConditionField label="Run this step only if" of={of.field('if')} phase="action" textIfEmpty="It always runs." />
      <details class="whole" open={hasOptions}>
        <summary>Retries, result and value</summary>
        <div class="step-fields">
          {retry.isMap ? (
            retry.names.map((name) => <TextField key={name} label={`Retry: ${name}`} of={retry.entry(name)} isNumber />)
          ) : (
            <TextField label="Retries" of={retry} hint="0" isNumber />
          )}
          <ChoiceField
            label="After a failure"
            of={of.field('optional')}
            choices={Object.entries({ false: 'End the list', true: 'Continue' })}
          />
          <TextField label="Name of its result" of={of.field('name')} isCode />
          <ExpressionField label="For each item of" of={of.field('forEach')} phase="action" />
          <ValuesField label="Its own value to send" of={of.field('select')} />
        </div>
      </details>
    </>
  );
}

/**
 * Returns the live counts of an action. A step that was edited or moved has none, because the counts at its position
 * belong to a different step.
 */
export function findActionCounts(id: string, of: YamlCursor, { running }: ComposerState): StepCounts | undefined {
  const isRunning =
    running !== undefined && JSON.stringify(valueAt(running.value, of.path)) === JSON.stringify(of.value);
  return isRunning ? countAction(running.tally, id) : undefined;
}
