/**
 * The components with which the web console edits resources, which are YAML documents such as rules that the cluster
 * stores and runs: the editor, unsaved drafts, and the dialog that reviews and applies a change.
 */
import type { ComponentChildren, VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { ResourceDifference } from '../../src/state/resources/api.ts';
import { post } from '../data/api.ts';
import { diffLines } from '../data/diff-lines.ts';
import { toVisible } from '../data/format.ts';
import type { EditorProps } from '../forms/code-editor.tsx';
import { Badge, Code, Notice } from './basics.tsx';
import { Dialog, useWork } from './forms.tsx';
import { lazy } from './lazy.tsx';
import { changesToLossText } from './data-losses.tsx';

const CodeEditor = lazy(async () => (await import('../forms/code-editor.tsx')).CodeEditor);

/** The YAML editor, loaded on demand. The Tab key moves the focus out of it, as with any other input. */
export function Editor(props: EditorProps): VNode {
  return <CodeEditor {...props} />;
}

/** Puts the cursor at the end of a line of the editor. */
export function goToLine(line: number): void {
  document.querySelector('#editor')?.dispatchEvent(new CustomEvent('go-to-line', { detail: line }));
}

/** The unsaved texts, by user and document, each with the text that the cluster had at the time of the first edit. */
const drafts = new Map<string, { readonly text: string; readonly baseText: string }>();

/**
 * Holds the unsaved text of an editor. A draft survives navigation and a new login, and the browser warns before it is
 * lost. Drafts may contain a password, so they are kept only in memory, and separately for each user.
 *
 * The editor shows `initialText` while there is no draft, and `setText(undefined)` discards the draft. `clusterText` is
 * the document's current text in the cluster. The third result is what that text was at the first edit, so that the
 * caller can detect a concurrent change.
 */
export function useDraft(
  user: string,
  documentId: string,
  initialText: string,
  clusterText: string,
): readonly [text: string, setText: (text: string | undefined) => void, began: string] {
  const id = JSON.stringify([user, documentId]);
  const [draft, setDraft] = useState(drafts.get(id));
  const setText = (text: string | undefined): void => {
    if (text === undefined || text === initialText) drafts.delete(id);
    else drafts.set(id, { text, baseText: drafts.get(id)?.baseText ?? clusterText });
    setDraft(drafts.get(id));
  };
  useEffect(() => addEventListener('beforeunload', warnOfDrafts), []);
  return [draft?.text ?? initialText, setText, draft?.baseText ?? clusterText];
}

function warnOfDrafts(event: Event): void {
  if (drafts.size > 0) event.preventDefault();
}

const lineClasses = { ' ': '', '+': 'good', '-': 'bad' };

interface ApplyProps {
  readonly area: 'rules' | 'resources';
  readonly text: string;
  /**
   * Called after the changes are applied, with the id of the first changed resource, and after "Discard changes",
   * without an id.
   */
  readonly onDone: (id?: string) => void;
  /** The resource being edited, and its text when the user started. Both are empty for a new resource. */
  readonly original?: { readonly id: string; readonly text: string };
  /** Returns a warning that the review must show, or an empty string. */
  readonly findWarning?: (changes: readonly ResourceDifference[]) => Promise<string>;
  /** Additional buttons. */
  readonly children?: ComponentChildren;
}

/**
 * Describes the stored version that the user would overwrite without having seen it, if any. `before` is the text that
 * the cluster has now, and is empty if the resource does not exist.
 */
function findOverwrites({ id, before }: ResourceDifference, original: ApplyProps['original']): string[] {
  if (original === undefined || before === (id === original.id ? original.text : '')) return [];
  if (id !== original.id) return [`${id} exists already. Your text replaces it.`];
  const verb = before === '' ? 'deleted' : 'changed';
  return [`Somebody has ${verb} ${id} since you began. Your text undoes that.`];
}

/**
 * Lets the user review what a text would change, and then apply it. The cluster refuses the change if a resource has
 * changed since the review.
 */
export function Apply({ area, text, onDone, original, findWarning, children }: ApplyProps): VNode {
  const [reviewed, setReviewed] = useState<{
    text: string;
    changes: readonly ResourceDifference[];
    /** Descriptions of stored versions that the change would overwrite unseen. */
    overwrites: string[];
    warning: string;
  }>();
  const [result, setResult] = useState('');
  const { isBusy, error, start } = useWork();
  const [submittedText, setSubmittedText] = useState('');
  const review = async (): Promise<void> => {
    setResult('');
    setSubmittedText(text);
    const changes = await post(`${area}/diff`, { text });
    const warning = (await findWarning?.(changes)) ?? '';
    if (changes.length === 0) setResult('The cluster has this text already.');
    else {
      setReviewed({
        text,
        changes,
        warning,
        overwrites: changes.flatMap((change) => findOverwrites(change, original)),
      });
    }
  };
  const { changes = [], overwrites = [] } = reviewed ?? {};
  // The user has changed the resource's name. Applying then creates a second resource and leaves the original.
  const isRenamed = original !== undefined && original.id !== '' && changes.every(({ id }) => id !== original.id);
  const apply = async (): Promise<void> => {
    // The text of each resource at the time of the review, with which the cluster detects a concurrent change.
    const before = Object.fromEntries(changes.map((change) => [change.id, change.before]));
    // The user has confirmed the warning, so the cluster need not require another confirmation.
    const confirmed = (reviewed?.warning ?? '') === '' ? {} : { yes: true };
    const { revision } = await post(`${area}/apply`, { text: reviewed?.text ?? text, before, ...confirmed });
    setResult(revision === 0 ? 'Applied.' : `Applied as revision ${revision}.`);
    onDone(changes[0]?.id);
  };
  return (
    <footer class="stack">
      <Notice text={submittedText === text ? error : ''} />
      <Notice tone="good" text={result} />
      <div class="row end">
        {children}
        <button onClick={() => onDone()}>Discard changes</button>
        <button class="primary" aria-disabled={isBusy} onClick={() => start(review)}>
          Review and apply
        </button>
      </div>
      {reviewed !== undefined && (
        <Dialog
          label={overwrites.length === 0 ? 'Apply' : 'Overwrite'}
          isDangerous={overwrites.length > 0 || reviewed.warning !== '' || changesToLossText(changes) !== ''}
          question="The running cluster takes over these changes immediately."
          run={apply}
          onClose={() => setReviewed(undefined)}
        >
          <Notice text={reviewed.warning} />
          <Notice tone="warn" text={changesToLossText(changes)} />
          <Notice tone="warn" text={overwrites.join('\n')} />
          <Notice
            tone="info"
            text={isRenamed ? `${original.id} stays as it is. Delete it if you want only the new name.` : ''}
          />
          {changes.map((change) => (
            <ResourceChange key={change.id} of={change} />
          ))}
        </Dialog>
      )}
    </footer>
  );
}

function ResourceChange({ of: { id, action, before, after } }: { of: ResourceDifference }): VNode {
  return (
    <div class="stack">
      <p>
        <Badge of={action} /> <Code of={id} />
      </p>
      <Difference before={before} after={after} />
      {before === after && <p class="muted">Only a secret or an attached file changes.</p>}
    </div>
  );
}

/** Shows a line diff of two texts. */
export function Difference({ before, after }: { before: string; after: string }): VNode {
  return (
    <pre class="diff">
      {diffLines(before, after).map((line, index) => (
        <span key={index} class={lineClasses[line.mark]}>
          {line.mark} {toVisible(line.text, 2000)}
        </span>
      ))}
    </pre>
  );
}
