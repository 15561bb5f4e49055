import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { SessionInfo } from '../../src/console/access/session-answers.js';
import type { RuleCheck } from '../../src/features/rules/cluster/rule-answers.js';
import { messageOf, post } from '../data/api.js';
import { linkTo } from '../data/place.js';
import { Card, Code, Notice } from '../ui/basics.js';
import { Apply, Editor, useDraft } from '../ui/editor.js';
import { Flow } from './flow.js';
import { RuleTrial } from './rule-trial.js';

interface RuleEditorProps {
  /** Empty for a new rule. */
  readonly name: string;
  readonly stored: string;
  /** Given if the rule comes from a file on a node, and not from a resource. */
  readonly file?: string | undefined;
  readonly from?: readonly string[];
  readonly session: SessionInfo;
}

/** The text of a rule beside its drawing. A node checks the text while it is typed. */
export function RuleEditor({ name, stored, file, from = [], session }: RuleEditorProps): VNode {
  const [text, setText] = useDraft(`rules ${name}`, stored);
  const [{ rules, faults }, setCheck] = useState<RuleCheck>({ rules: [], faults: [] });
  const [error, setError] = useState('');
  useEffect(() => {
    let isNewest = true;
    const take = (check: RuleCheck): void => {
      if (!isNewest) return;
      setError('');
      // The last good drawing stays while the text has mistakes.
      setCheck((old) => (check.faults.length > 0 ? { ...old, faults: check.faults } : check));
    };
    const timer = setTimeout(
      () => void post('rules/check', { text }).then(take, (cause: unknown) => setError(messageOf(cause))),
      text === stored ? 0 : 400,
    );
    return () => {
      isNewest = false;
      clearTimeout(timer);
    };
  }, [text]);
  const finish = (id?: string): void => {
    setText(undefined);
    if (id !== undefined && id !== `rule/${name}`) location.hash = linkTo('rules');
  };
  return (
    <>
      <div class="columns">
        <Card title="Flow" note="Choose a step to go to its line.">
          {rules.slice(0, 10).map(({ flow }, index) => (
            <Flow key={index} flow={flow} />
          ))}
        </Card>
        <Card title="Text" note={text === stored ? 'The flow follows as you type.' : 'Changed, and not applied yet.'}>
          <Editor label="Text of the rule" text={text} onInput={setText} wrongLines={faults.map(({ line }) => line)} />
          {(error !== '' || faults.length > 0) && (
            <footer>
              <Notice
                text={
                  error ||
                  faults
                    .map(
                      ({ line, expected, found, example }) =>
                        `Line ${line}: expected ${expected}, found ${found}${example === undefined ? '' : `\nExample: ${example}`}`,
                    )
                    .join('\n')
                }
              />
            </footer>
          )}
          {file === undefined ? (
            <Apply area="rules" text={text} onDone={finish} />
          ) : (
            <footer class="muted">
              You can try changes here. To keep them, edit <Code of={file} /> on its node.
            </footer>
          )}
        </Card>
      </div>
      <RuleTrial
        text={text}
        from={rules[0]?.flow.stages.find(({ kind }) => kind === 'from')?.text.match(/\/[^\s"'\]]*[^\s"'\],]/g) ?? from}
        session={session}
      />
    </>
  );
}
