import type { VNode } from 'preact';
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import { address } from '../../data/addresses.ts';
import { messageOf, useApi } from '../../data/api.ts';
import { readTypedYaml } from '../../forms/yaml-edit.ts';
import { Notice } from '../../ui/basics.tsx';
import { topLevelKinds } from './action-kinds.ts';
import { type ComposerState, ComposerContext, type FieldPathError, useComposer } from './composer-context.ts';
import { OtherFields, RemoveButton, TextField } from './inputs.tsx';
import { updateGuard } from './rule-guard.ts';
import { SourceCard, sourceFields } from './source-card.tsx';
import { listSuggestions } from './sources.ts';
import { type ChangeText, YamlCursor } from './yaml-cursor.ts';
import { StageItem, stageKinds } from './stage-cards.tsx';
import { StepCard } from './step-card.tsx';
import type { Tally } from './step-counts.ts';
import { findActionCounts, StepList } from './step-list.tsx';

interface ComposerProps {
  readonly text: string;
  readonly onInput: (text: string) => void;
  /**
   * The YAML of the running version and its live counts. Undefined for a new rule, and until the counting has begun.
   */
  readonly running: { readonly text: string; readonly tally: Tally } | undefined;
  readonly isNew: boolean;
  readonly faults: readonly FieldPathError[];
  readonly session: SessionInfo;
}

/** The fields of a rule that some card edits. All others are shown read-only. */
const fieldsWithCards = [
  ...sourceFields,
  ...stageKinds.flatMap(({ fields }) => fields),
  ...topLevelKinds.map(({ name }) => name),
  ...'kind name steps parallel escalate onFailure'.split(' '),
];

const secretsHint =
  'A step keeps its hidden secret if you change the step or its list, but not both at once. Apply in between, or type the secret again.';

/**
 * The console's visual editor of a rule. A rule takes events from a source, passes them through optional *stages* (such
 * as a condition, a time window or an alarm), and then runs actions. Each of these is shown as a card that opens into a
 * form.
 *
 * The composer holds no copy of the rule: every change is written to the YAML text through a `YamlCursor`, which points
 * to one field, and the cards are rendered from that text.
 */
export function Composer({ text, onInput, running, isNew, faults, session }: ComposerProps): VNode {
  const container = useRef<HTMLDivElement>(null);
  const [openCardId, setOpenCardId] = useState(isNew ? 'source' : '');
  // The last announcement for screen readers, and the `data-focus` of the element to focus with it.
  const [notice, setNotice] = useState({ text: '', focus: '' });
  const { change, error } = useChange(text, onInput);
  const parsed = useMemo(() => readTypedYaml(text), [text]);
  const parsedRunning = useMemo(() => readTypedYaml(running?.text ?? ''), [running?.text]);
  const names = useNames(session);
  useLayoutEffect(
    () => container.current?.querySelector<HTMLElement>(`[data-focus="${notice.focus}"]`)?.focus(),
    [notice],
  );
  const rule = new YamlCursor('value' in parsed ? parsed.value : undefined, change);
  if (!rule.isMap) {
    const why = 'error' in parsed ? parsed.error : 'The text is not a map of fields.';
    return <Notice tone="warn" text={`The steps show when the text is one rule. ${why}`} />;
  }
  // Returns the values that expressions can read at one position of the rule, for use as suggestions.
  const suggestionsFor = (phase: keyof ComposerState['suggestions']) => listSuggestions(rule, names.products, phase);
  const composer: ComposerState = {
    ...names,
    rule,
    errors: faults,
    openCardId,
    setOpenCardId,
    running: running && 'value' in parsedRunning ? { value: parsedRunning.value, tally: running.tally } : undefined,
    suggestions: { event: suggestionsFor('event'), window: suggestionsFor('window'), action: suggestionsFor('action') },
    announce: (words, focus) => setNotice({ text: words, focus }),
  };
  return (
    <ComposerContext.Provider value={composer}>
      <div ref={container} class="composer">
        <Notice text={error || names.error} />
        {isNew && <TextField label="Name of the rule" of={rule.field('name')} hint="too-hot" keepsEmptyField />}
        <ol aria-label="Stages">
          <li>
            <SourceCard />
          </li>
          {stageKinds.map((kind) => (
            <StageItem key={kind.id} kind={kind} />
          ))}
        </ol>
        <Actions />
        {rule.hasSecret && <p class="muted">{secretsHint}</p>}
        {rule.namesExcept(fieldsWithCards).length > 0 && (
          <div class="step-list" role="group" aria-label="Other fields">
            <h3>Other fields</h3>
            <OtherFields of={rule} known={fieldsWithCards} />
          </div>
        )}
        <p class="unseen" role="status">
          {notice.text}
        </p>
      </div>
    </ComposerContext.Provider>
  );
}

/**
 * Returns the function that applies an edit to the latest text, and the error of a failed edit. After each edit,
 * `updateGuard` regenerates the checks at the start of the rule's event filter (`where`), which drop any event without
 * a field that the alarm or window reads.
 */
function useChange(text: string, onInput: (text: string) => void): { change: ChangeText; error: string } {
  const [failure, setFailure] = useState({ text, error: '' });
  const latestText = useRef(text);
  latestText.current = text;
  const change: ChangeText = (edit) => {
    try {
      latestText.current = updateGuard(latestText.current, edit(latestText.current));
      onInput(latestText.current);
    } catch (error) {
      setFailure({ text: latestText.current, error: messageOf(error) });
    }
  };
  return { change, error: failure.text === text ? failure.error : '' };
}

/** Loads the names that the forms suggest, limited to those that the session may read. */
function useNames({
  view,
  modules,
  tenant,
}: SessionInfo): Pick<ComposerState, 'products' | 'streams' | 'bridges' | 'receivers'> & { error: string | undefined } {
  const mayRead = (area: 'devices' | 'streams' | 'bridges'): boolean => view.includes(area) && modules.includes(area);
  const products = useApi(mayRead('devices') ? address('products') : undefined, 0);
  const streams = useApi(mayRead('streams') ? address('streams') : undefined, 0);
  const bridges = useApi(mayRead('bridges') && tenant === undefined ? address('bridges') : undefined, 0);
  const receivers = useApi(address('alarms/receivers'), 0);
  const error = [products, streams, bridges, receivers].find((one) => one.error !== undefined)?.error;
  return {
    products: products.data ?? [],
    streams: streams.data?.map(({ name }) => name) ?? [],
    bridges: bridges.data?.map(({ name }) => name) ?? [],
    receivers: receivers.data?.map(({ name }) => name) ?? [],
    error: error && `Some names cannot be offered. ${error}`,
  };
}

function Actions(): VNode {
  const { rule } = useComposer();
  const hasActions = ['steps', 'parallel', ...topLevelKinds.map(({ name }) => name)].some(
    (name) => rule.field(name).isGiven,
  );
  const hasAlarm = rule.field('alarm').isGiven;
  return (
    <>
      <TopActions />
      <StepList
        id="parallel"
        of={rule.field('parallel')}
        label="Actions side by side"
        add="Add action beside these"
        showsIfEmpty={false}
      />
      <StepList id="steps" of={rule.field('steps')} label="Actions in order" add="Add action" />
      {!hasActions && !hasAlarm && <p class="muted">A rule needs an alarm or an action.</p>}
      <StepList
        id="escalate"
        of={rule.field('escalate')}
        label="If nobody acknowledges the alarm"
        add="Add escalation"
        showsIfEmpty={hasAlarm}
      />
      <StepList
        id="onFailure"
        of={rule.field('onFailure')}
        label="If an action fails"
        add="Add action for a failure"
        showsIfEmpty={hasActions}
      />
    </>
  );
}

/** Shows the top-level actions of a rule. They have no order, unless the user moves them into `steps`. */
function TopActions(): VNode | null {
  const composer = useComposer();
  const { rule, setOpenCardId: setOpen, announce } = composer;
  const presentKinds = topLevelKinds.filter(({ name }) => rule.field(name).isGiven);
  if (presentKinds.length === 0) return null;
  const steps = rule.field('steps');
  // The text has only a placeholder for a stored secret, and the cluster finds the real value by the placeholder's
  // position in the rule. Moving the action would lose its secret, so that is not offered.
  const canMove = !presentKinds.some(({ name }) => rule.field(name).hasSecret);
  const putInOrder = (): void => {
    const added = presentKinds.map(({ name }) => ({ [name]: rule.field(name).value }));
    steps.set([...steps.items.map(({ value }) => value), ...added]);
    for (const { name } of presentKinds) rule.field(name).set(undefined);
    setOpen('');
    announce('The actions now run in order.', `steps.${steps.items.length + 1}`);
  };
  return (
    <div class="step-list">
      <h3>Actions that start at once</h3>
      <ul aria-label="Actions that start at once" class="beside">
        {presentKinds.map(({ name, title, Form, describe }) => {
          const of = rule.field(name);
          const remove = (): void => {
            of.set(undefined);
            announce('The action is removed.', 'steps add');
          };
          return (
            <li key={name}>
              <StepCard
                id={name}
                title={title}
                tone="good"
                summary={describe?.(of, composer) ?? of.text}
                fields={[of]}
                counts={findActionCounts(name, of, composer)}
                tools={<RemoveButton what={title} run={remove} />}
              >
                {Form !== undefined && <Form of={of} />}
              </StepCard>
            </li>
          );
        })}
      </ul>
      {canMove && (
        <button class="quiet" onClick={putInOrder}>
          Move into the actions in order
        </button>
      )}
    </div>
  );
}
