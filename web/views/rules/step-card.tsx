import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import { numberToText, timeToText } from '../../data/format.ts';
import { Badge, Code, Text, Value } from '../../ui/basics.tsx';
import { useComposer } from './composer-context.ts';
import type { YamlCursor } from './yaml-cursor.ts';
import type { Sample, StepCounts } from './step-counts.ts';

interface StepCardProps {
  readonly id: string;
  readonly title: string;
  readonly tone: 'info' | 'warn' | 'bad' | 'good';
  readonly summary: string;
  /** The fields whose validation errors this card shows. */
  readonly fields: readonly YamlCursor[];
  readonly counts?: StepCounts | undefined;
  readonly tools?: ComponentChildren;
  /** If set, the card's header is a drag handle. */
  readonly onDragStart?: ((event: DragEvent) => void) | undefined;
  /** Content that is shown even while the form is closed. */
  readonly below?: ComponentChildren;
  readonly children: ComponentChildren;
}

/** Matches the fields that contain nested steps. Those steps show their errors on their own cards. */
const listField = /^(?:steps|parallel|else|on[_-]?failure)$/i;

/**
 * The card with which the console's visual rule editor shows one part of a rule, such as its source, its alarm or an
 * action. It has a one-line summary, the validation errors, and the live counts of the running rule with recent
 * examples (`samples`). A click opens its form (`children`), and only one card is open at a time.
 */
export function StepCard({
  id,
  title,
  tone,
  summary,
  fields,
  counts,
  tools,
  onDragStart,
  below,
  children,
}: StepCardProps): VNode {
  const { openCardId: open, setOpenCardId: setOpen, errors: faults } = useComposer();
  const isOpen = open === id;
  // An error belongs to this card if its path is inside one of `fields`, but not inside a nested step.
  const cardErrors = faults.filter(({ path }) =>
    fields.some(
      (field) =>
        field.path.every((name, index) => path[index] === name) &&
        !(listField.test(String(path[field.path.length])) && path.length > field.path.length + 1),
    ),
  );
  return (
    <div class={`step ${tone}`} role="group" aria-label={title}>
      <div class="step-head" draggable={onDragStart !== undefined} onDragStart={onDragStart}>
        <button class="step-title" data-focus={id} aria-expanded={isOpen} onClick={() => setOpen(isOpen ? '' : id)}>
          <b>
            <Text of={title} />
          </b>
          <Text of={summary} />
        </button>
        {tools}
      </div>
      {isOpen && (
        <div class="step-form" tabIndex={-1}>
          {children}
        </div>
      )}
      {cardErrors.slice(0, 3).map(({ text }) => (
        <p key={text} class="step-fault">
          <Text of={text} max={400} />
        </p>
      ))}
      {counts !== undefined && <Counts {...counts} />}
      {below}
    </div>
  );
}

function Counts({ figures, samples }: StepCounts): VNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <details class="step-counts" onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        {figures.map(([word, count]) => (
          <span key={word} class={word === 'failed' ? 'losses' : undefined}>
            <b>{numberToText(count)}</b> {word}
          </span>
        ))}
        <span class="step-samples">Samples</span>
      </summary>
      {isOpen && <Samples samples={samples} />}
    </details>
  );
}

/** Lists samples. The list is frozen while it has the pointer or the focus, so that the user can read it. */
function Samples({ samples }: { samples: readonly Sample[] }): VNode {
  const [frozen, setFrozen] = useState<readonly Sample[]>();
  if (samples.length === 0) return <p class="muted">Nothing has come here yet.</p>;
  const [freeze, unfreeze] = [() => setFrozen(frozen ?? samples), () => setFrozen(undefined)];
  return (
    <ul aria-label="Samples" onPointerEnter={freeze} onPointerLeave={unfreeze} onFocusIn={freeze} onFocusOut={unfreeze}>
      {(frozen ?? samples).map(({ atMs, outcome, topic, value, why }, index) => (
        <li key={index}>
          <div class="row">
            <span class="muted">{timeToText(atMs)}</span>
            <Badge of={outcome} />
            {topic !== undefined && <Code of={topic} />}
          </div>
          {(value ?? null) !== null && <Value of={value} />}
          {why !== undefined && <Text of={why} max={400} />}
        </li>
      ))}
    </ul>
  );
}
