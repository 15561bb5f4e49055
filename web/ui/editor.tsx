import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { ResourceDifference } from '../../src/state/resources/api.js';
import { post } from '../data/api.js';
import { diffLines } from '../data/diff-lines.js';
import { toVisible } from '../data/format.js';
import { Badge, Code, Notice } from './basics.js';
import { Dialog, useWork } from './forms.js';

interface EditorProps {
  readonly label: string;
  readonly text: string;
  /** Without it the text can only be read. */
  readonly onInput?: ((text: string) => void) | undefined;
  readonly wrongLines?: readonly number[];
}

/** Edits YAML. It is a plain text area over a coloured copy, so keyboard and screen reader work as everywhere. */
export function Editor({ label, text, onInput, wrongLines = [] }: EditorProps): VNode {
  return (
    <div class="editor">
      <div>
        <pre aria-hidden="true">
          {text.split('\n').map((line, index) => {
            const [, comment, key, rest] = /^(\s*#.*)?([\s-]*[\w.]+:(?= |$))?(.*)$/s.exec(line) ?? [];
            return (
              <span key={index} class={wrongLines.includes(index + 1) ? 'wrong' : ''}>
                <i>{comment}</i>
                <b>{key}</b>
                {rest}
              </span>
            );
          })}
        </pre>
        <textarea
          id="editor"
          aria-label={label}
          value={text}
          readOnly={onInput === undefined}
          wrap="off"
          spellcheck={false}
          onInput={(event) => onInput?.(event.currentTarget.value)}
        />
      </div>
    </div>
  );
}

/** Puts the cursor at the end of a line of the editor. */
export function goToLine(line: number): void {
  const area = document.querySelector<HTMLTextAreaElement>('#editor');
  const end = area?.value.split('\n', line).join('\n').length ?? 0;
  area?.setSelectionRange(end, end);
  area?.focus();
}

const drafts = new Map<string, string>();

/** The text in an editor. Changes outlast a visit to another view or a new login, and the browser warns before they are lost. */
export function useDraft(
  id: string,
  stored: string,
): readonly [text: string, setText: (text: string | undefined) => void] {
  const [draft, setDraft] = useState(drafts.get(id));
  const setText = (text: string | undefined): void => {
    if (text === undefined || text === stored) drafts.delete(id);
    else drafts.set(id, text);
    setDraft(drafts.get(id));
  };
  useEffect(() => addEventListener('beforeunload', warnOfDrafts), []);
  return [draft ?? stored, setText];
}

function warnOfDrafts(event: Event): void {
  if (drafts.size > 0) event.preventDefault();
}

const lineClasses = { ' ': '', '+': 'good', '-': 'bad' };

/** Shows what a text would change, and applies it after that. `onDone` also follows Discard, then without an id. */
export function Apply({
  area,
  text,
  onDone,
}: {
  area: 'rules' | 'resources';
  text: string;
  onDone: (id?: string) => void;
}): VNode {
  const [changes, setChanges] = useState<readonly ResourceDifference[]>([]);
  const [result, setResult] = useState('');
  const { isBusy, error, start } = useWork();
  const review = async (): Promise<void> => {
    setResult('');
    const found = await post(`${area}/diff`, { text });
    setChanges(found);
    if (found.length === 0) setResult('The cluster has this text already.');
  };
  const apply = async (): Promise<void> => {
    setResult(`Applied as revision ${(await post(`${area}/apply`, { text })).revision}.`);
    onDone(changes[0]?.id);
  };
  return (
    <footer class="stack">
      <Notice text={error} />
      <Notice tone="good" text={result} />
      <div class="row end">
        <button onClick={() => onDone()}>Discard changes</button>
        <button class="primary" aria-disabled={isBusy} onClick={() => start(review)}>
          Review and apply
        </button>
      </div>
      {changes.length > 0 && (
        <Dialog
          label="Apply"
          question="The running cluster takes over these changes at once."
          run={apply}
          onClose={() => setChanges([])}
        >
          {changes.map(({ id, action, before, after }) => (
            <div key={id} class="stack">
              <p>
                <Badge of={action} /> <Code of={id} />
              </p>
              <pre class="diff">
                {diffLines(before, after).map((line, index) => (
                  <span key={index} class={lineClasses[line.mark]}>
                    {line.mark} {toVisible(line.text, 2000)}
                  </span>
                ))}
              </pre>
            </div>
          ))}
        </Dialog>
      )}
    </footer>
  );
}
