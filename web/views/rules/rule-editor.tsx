import type { VNode } from 'preact';
import { useEffect, useMemo, useState } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import type { RuleCheck, RuleInfo } from '../../../src/features/rules/cluster/rule-results.ts';
import { messageOf, post } from '../../data/api.ts';
import { timeToText } from '../../data/format.ts';
import { linkTo } from '../../data/routing.ts';
import { useKindSchema } from '../../forms/kind-schemas.ts';
import { pathInYaml, readYaml, setInYaml } from '../../forms/yaml-edit.ts';
import { Card, Code, Notice } from '../../ui/basics.tsx';
import { Apply, Editor, useDraft } from '../../ui/editor.tsx';
import { withTenant } from '../resources/resource-form.ts';
import { Composer } from './composer.tsx';
import type { FieldPathError } from './composer-context.ts';
import { HistoryDryRun } from './history-dry-run.tsx';
import { type LiveTally, useLiveTally } from './live-tally.ts';
import { findMissingPrompt } from './rule-guard.ts';
import { RuleDryRun } from './rule-dry-run.tsx';
import { sourceToPattern } from './sources.ts';
import { YamlCursor } from './yaml-cursor.ts';

interface RuleEditorProps {
  /** The rule to edit. Undefined for a new rule. */
  readonly rule?: RuleInfo;
  /** Product whose reports are the initial source of a new rule. */
  readonly product?: string;
  /** Set if the rule comes from a file on a node instead of a resource. */
  readonly file?: string | undefined;
  readonly session: SessionInfo;
}

/**
 * The console's editor of a rule. It shows the composer, a visual editor with one card for each step, next to the YAML
 * editor. Both edit the same text, which a node validates as it changes. Below them are the dry runs, which test the
 * text without side effects.
 *
 * The editor remembers the text that the cluster had at the user's first edit, so that `Apply` can detect a concurrent
 * change.
 */
export function RuleEditor({ rule, product = '', file, session }: RuleEditorProps): VNode {
  const { name, text: stored, from: storedFrom } = rule ?? { name: '', text: createText(product), from: [] };
  const initialText = useMemo(() => withTenant(`rule/${name}`, stored), [name, stored]);
  const [text, setText, textAtFirstEdit] = useDraft(session.user, `rules ${name} ${product}`, initialText, stored);
  const schema = useKindSchema('rule');
  // Nodes do not offer live validation, or a dry run on given events, to the users of a tenant. Those users see the
  // errors when they review the change before applying it.
  const mayDryRun = session.tenant === undefined;
  const { faults, errorsWithPath, messages, error } = useValidation(
    mayDryRun && text !== initialText ? text : undefined,
  );
  const live = useLiveTally(name, stored);
  const from = useMemo(() => findPatterns(text), [text]);
  const finish = (id?: string): void => {
    setText(undefined);
    if (id !== undefined && id !== `rule/${name}`) location.hash = linkTo('rules');
  };
  return (
    <>
      <div class="rule-editor">
        <Card title="Steps" note={describeLive(live)}>
          <Notice tone="warn" text={live.error && `The live counts have stopped. ${live.error}`} />
          <Composer
            text={text}
            onInput={setText}
            running={live.sinceMs === undefined ? undefined : { text: stored, tally: live.tally }}
            isNew={rule === undefined}
            faults={errorsWithPath}
            session={session}
          />
        </Card>
        <Card
          title="Text"
          note={text === initialText ? 'The steps follow as you type.' : 'Changed, and not applied yet.'}
        >
          <Editor
            label="Text of the rule"
            text={text}
            schema={schema}
            onInput={setText}
            wrongLines={faults.map(({ line }) => line)}
          />
          {(error !== '' || faults.length > 0) && (
            <footer>
              <Notice text={error || messages.join('\n')} />
            </footer>
          )}
          {file === undefined ? (
            <Apply
              area="rules"
              text={text}
              original={rule === undefined ? { id: '', text: '' } : { id: `rule/${name}`, text: textAtFirstEdit }}
              onDone={finish}
            />
          ) : (
            <footer class="muted">
              You can try changes here. To keep them, edit <Code of={file} /> on its node.
            </footer>
          )}
        </Card>
      </div>
      <HistoryDryRun text={text} session={session} />
      {mayDryRun && <RuleDryRun text={text} from={from ?? storedFrom} session={session} />}
    </>
  );
}

function createText(product: string): string {
  const from = sourceToPattern({ kind: 'message/property/report', product, event: '' });
  return setInYaml('kind: rule\nname: new-rule\n', ['from'], from);
}

function findPatterns(text: string): string[] | undefined {
  const read = readYaml(text);
  if ('error' in read) return undefined;
  return new YamlCursor(read.value, () => undefined).field('from').items.flatMap((item) => item.text || []);
}

function describeLive({ sinceMs, isPartial }: LiveTally): string {
  if (sinceMs === undefined) return 'Choose a step to change it.';
  const gap = isPartial === true ? ' Some events were not counted.' : '';
  return `Choose a step to change it. The counts are live, since ${timeToText(sinceMs)}.${gap}`;
}

function errorToLines({ line, expected, found, example }: RuleCheck['faults'][number]): string {
  return `Line ${line}: expected ${expected}, found ${found}${example === undefined ? '' : `\nExample: ${example}`}`;
}

/** The result of a validation: the errors in the rule, or a non-empty `error` if the request itself failed. */
interface ValidationResult {
  readonly faults: RuleCheck['faults'];
  /** The first errors with the paths of their fields, so that the composer can show each on its card. */
  readonly errorsWithPath: readonly FieldPathError[];
  /** The errors as messages to show below the editor. */
  readonly messages: readonly string[];
  readonly error: string;
}

const noErrors: ValidationResult = { faults: [], errorsWithPath: [], messages: [], error: '' };

function locateErrors(text: string, errors: RuleCheck['faults']): ValidationResult {
  const read = readYaml(text);
  if ('error' in read) return { ...noErrors, faults: errors, messages: errors.map(errorToLines) };
  const rule = new YamlCursor(read.value, () => undefined);
  const locatedErrors = errors.slice(0, 20).map(({ line, column, expected, found }) => {
    const path = pathInYaml(text, line, column);
    // For an incomplete condition, a prompt such as "Add a comparison." replaces the parser's message.
    const missing = findMissingPrompt(rule, path);
    return { path, missing, text: missing ?? `Expected ${expected}, found ${found}.` };
  });
  const messages = errors.map((error, index) => {
    const missing = locatedErrors[index]?.missing;
    return missing === undefined ? errorToLines(error) : `Line ${error.line}: ${missing}`;
  });
  return { faults: errors, errorsWithPath: locatedErrors, messages, error: '' };
}

/** Has a node validate the text whenever the user pauses typing. */
function useValidation(text: string | undefined): ValidationResult {
  const [checked, setChecked] = useState(noErrors);
  useEffect(() => {
    if (text === undefined) return setChecked(noErrors);
    let isCurrent = true;
    const toResult = ({ faults }: RuleCheck): ValidationResult => locateErrors(text, faults);
    const check = async (): Promise<void> => {
      const result = await post('rules/check', { text }).then(toResult, (cause: unknown) => ({
        ...noErrors,
        error: messageOf(cause),
      }));
      if (isCurrent) setChecked(result);
    };
    const timer = setTimeout(() => void check(), 400);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [text]);
  return checked;
}
