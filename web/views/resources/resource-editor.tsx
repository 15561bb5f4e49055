import type { VNode } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { SessionInfo } from '../../../src/console/access/session-handlers.ts';
import { readLoginName } from '../../../src/base/tenant-names.ts';
import type { ResourceDifference } from '../../../src/state/resources/api.ts';
import type { DocumentError } from '../../../src/state/resources/api/open-document.ts';
import { address } from '../../data/addresses.ts';
import { get, messageOf, post, useApi } from '../../data/api.ts';
import type { EditorProps } from '../../forms/code-editor.tsx';
import type { FormSchema } from '../../forms/form-schema.ts';
import { fieldOf, isBlank, isRecord, listFields, valueToText, withStringsAsWritten } from '../../forms/form-values.ts';
import { useDeclaredKinds, useKindSchema } from '../../forms/kind-schemas.ts';
import { SchemaForm } from '../../forms/schema-form.tsx';
import { type Path, readTypedYaml, readYaml, setInYaml } from '../../forms/yaml-edit.ts';
import { pathToKey, mapErrorsToFields, renameInYaml } from '../../forms/yaml-positions.ts';
import { Card, Notice, Show, Text } from '../../ui/basics.tsx';
import { Apply, Difference, Editor, goToLine, useDraft } from '../../ui/editor.tsx';
import { ConnectionTest } from '../bridges/connection-test.tsx';
import { describeKind } from './kind-descriptions.ts';
import { losesOwnPermission } from './own-permission.ts';
import { tailorSchema, withTenant } from './resource-form.ts';

interface ResourceEditorProps {
  /** Id of the resource, as `kind/name`. Empty for a new resource. */
  readonly id: string;
  readonly kind: string;
  /** The YAML document that the cluster has stored, or the template of a new resource. */
  readonly stored: string;
  /** True if the resource was deleted while the editor was open. */
  readonly isDeleted?: boolean;
  readonly session: SessionInfo;
  readonly onApplied: (id: string) => void;
}

/**
 * The console's editor of a resource, which is a YAML document that the cluster stores and its nodes run, such as a
 * product or an account. It shows a form, generated from the schema of the resource's kind, next to a YAML editor. The
 * YAML text is the only state, and both modify it.
 *
 * To detect a concurrent change, the editor compares the text that the cluster has now with the one that it had at the
 * user's first edit. The cluster's text counts as empty if the resource does not exist.
 */
export function ResourceEditor({ id, kind, stored, isDeleted, session, onApplied }: ResourceEditorProps): VNode {
  const mayChange = session.manage.includes('resources');
  const clusterText = id === '' || isDeleted === true ? '' : stored;
  const initialText = useMemo(() => withTenant(id, stored), [id, stored]);
  const [text, setText, textAtFirstEdit] = useDraft(
    session.user,
    `resources ${id || stored}`,
    initialText,
    clusterText,
  );
  const parsed = useMemo(() => readYaml(text), [text]);
  const value = 'value' in parsed ? parsed.value : undefined;
  const typedKind = valueToText(fieldOf(value, 'kind')) || kind;
  const schema = useSchema(typedKind, value, session);
  // Do not validate a new resource until it has a name, so that an empty form does not open with errors.
  const isReadyToValidate = value === undefined || !isBlank(fieldOf(value, 'name'));
  const check = useValidation(text !== initialText && isReadyToValidate, text);
  const finish = (applied?: string): void => {
    setText(undefined);
    if (applied !== undefined) onApplied(applied);
  };
  return (
    <Card title={id || `New ${kind}`} note={describeKind(kind).about}>
      <ConcurrentChange before={textAtFirstEdit} after={clusterText} isGone={isDeleted === true} />
      <div class="form-and-text">
        <fieldset disabled={!mayChange} aria-label="Form">
          <Form {...{ text, setText, parsed, schema }} faults={check.faults} />
        </fieldset>
        <TextPane {...{ text, schema, check }} onInput={mayChange ? setText : undefined} />
      </div>
      {mayChange && typedKind === 'bridge' && session.tenant === undefined && <ConnectionTest text={text} />}
      {mayChange && (
        <Apply
          area="resources"
          text={text}
          original={{ id, text: textAtFirstEdit }}
          onDone={finish}
          findWarning={(changes) => warnOfOwnPermission(session, changes)}
        />
      )}
    </Card>
  );
}

async function warnOfOwnPermission({ user }: SessionInfo, changes: readonly ResourceDifference[]): Promise<string> {
  const { account } = readLoginName(user);
  const accountId = `account/${account}`;
  if (!changes.some(({ id }) => id === accountId || id.startsWith('role/'))) return '';
  const pages = await Promise.all(
    [accountId, 'role'].map((filter) => get(address('resources', { filter, limit: 1000 }))),
  );
  const stored = new Map(pages.flatMap(({ rows }) => rows.map(({ id, text }) => [id, text] as const)));
  return losesOwnPermission(account, stored, changes)
    ? 'This removes the permission to manage resources from your own account. You cannot undo it yourself.'
    : '';
}

function TextPane({
  check,
  ...props
}: Pick<EditorProps, 'text' | 'schema' | 'onInput'> & { check: Validation }): VNode {
  return (
    <div>
      <div>
        <p class="muted">
          The same as YAML.
          {props.onInput !== undefined && ' Ctrl+Space offers fields.'}
          {props.text.includes('!hidden') && ' Hidden secrets stay as they are.'}
        </p>
        <Editor {...props} label="Text of the resource" faults={check.faults} />
        <ErrorList {...check} />
      </div>
    </div>
  );
}

function useIds(filter: string, isNeeded: boolean): readonly string[] {
  const { data } = useApi(isNeeded ? address('resources', { filter, limit: 1000 }) : undefined, 0);
  return data?.rows.map(({ id }) => id) ?? [];
}

/** Returns the schema of a kind, with the existing roles, products and tenants as suggestions. */
function useSchema(kind: string, value: unknown, session: SessionInfo): FormSchema | undefined {
  const declared = useKindSchema(kind);
  const isTenant = session.tenant !== undefined;
  const ids = [
    ...useIds('role', kind === 'account'),
    ...useIds('product', kind === 'rollout'),
    ...useIds('tenant', !isTenant && declared?.properties?.['tenant'] !== undefined),
  ];
  return declared && tailorSchema(declared, value, { ids, isTenant });
}

/** The result of a validation: the errors in the document, or an `error` if the request itself failed. */
interface Validation {
  readonly faults: readonly DocumentError[];
  readonly error?: string;
}

const checkPauseMs = 600;

/** Has a node validate the document whenever the user pauses typing. */
function useValidation(isEnabled: boolean, text: string): Validation {
  const [check, setCheck] = useState<Validation>({ faults: [] });
  useEffect(() => {
    if (!isEnabled) return setCheck({ faults: [] });
    let isCurrent = true;
    const runCheck = async (): Promise<void> => {
      const result = await post('resources/check', { text }).then(
        (errors): Validation => ({ faults: errors }),
        (error: unknown): Validation => ({ faults: [], error: `The text could not be checked: ${messageOf(error)}` }),
      );
      if (isCurrent) setCheck(result);
    };
    const timer = setTimeout(() => void runCheck(), checkPauseMs);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [isEnabled, text]);
  return check;
}

function ErrorList({ faults, error }: Validation): VNode {
  return (
    <div aria-live="polite">
      <Notice tone="warn" text={error} />
      <ul class="text-faults">
        {faults.slice(0, 10).map(({ line, message }, index) => (
          <li key={index}>
            <button onClick={() => goToLine(line)}>Line {line}</button>
            <Text of={message} max={600} />
          </li>
        ))}
      </ul>
    </div>
  );
}

/** Warns if somebody else has changed or deleted the resource since the user began editing. */
function ConcurrentChange({
  before,
  after,
  isGone: isDeleted,
}: {
  before: string;
  after: string;
  isGone: boolean;
}): VNode | null {
  if (isDeleted) return <Notice tone="warn" text="Somebody has deleted this resource. Applying makes it again." />;
  if (before === after) return null;
  return (
    <div class="stack">
      <Notice
        tone="warn"
        text="Somebody has made this change since you began. Your text does not have it. Discard your changes to begin again with theirs."
      />
      <Difference before={before} after={after} />
    </div>
  );
}

interface FormProps {
  readonly text: string;
  readonly setText: (text: string) => void;
  readonly parsed: ReturnType<typeof readYaml>;
  readonly schema: FormSchema | undefined;
  readonly faults: readonly DocumentError[];
}

function Form({ text, setText, parsed, schema, faults }: FormProps): VNode {
  const isLoading = useDeclaredKinds() === undefined;
  const [editError, setEditError] = useState('');
  const errorsByField = useMemo(() => mapErrorsToFields(text, faults), [faults]);
  // Two edits can happen before the next render, for example when a click also commits the input of a name.
  const latestText = useRef(text);
  latestText.current = text;
  const edit = (change: (text: string) => string): void => {
    try {
      setText((latestText.current = change(latestText.current)));
      setEditError('');
    } catch (error) {
      setEditError(messageOf(error));
    }
  };
  // Keeps the spelling of numbers such as `2.10`, for fields that are strings.
  const parsedAsWritten = useMemo(() => readTypedYaml(text), [text]);
  // `Show` without data renders the loading indicator.
  if (isLoading) return <Show of={{}}>{() => undefined}</Show>;
  if ('error' in parsed) {
    return <Notice tone="info" text={`The form shows one document without mistakes. ${parsed.error}`} />;
  }
  if (schema === undefined || !isRecord(parsed.value)) {
    return <p class="empty">This kind has no form, because the console does not know its fields. Write its text.</p>;
  }
  const order = listFields(schema, parsed.value).map(([name]) => name);
  // A new top-level field is inserted before the fields that follow it in the form, so that the YAML keeps the form's
  // order.
  const findFollowingFields = (path: Path): readonly string[] =>
    path.length === 1 ? order.slice(order.indexOf(String(path[0])) + 1) : [];
  return (
    <div class="stack">
      <Notice text={editError} />
      <SchemaForm
        showsUnknown
        schema={schema}
        value={withStringsAsWritten(
          schema,
          parsed.value,
          'value' in parsedAsWritten ? parsedAsWritten.value : undefined,
        )}
        onChange={(path, next) => edit((old) => setInYaml(old, path, next, findFollowingFields(path)))}
        onRename={(path, name) => edit((old) => renameInYaml(old, path, name))}
        findError={(path) => errorsByField.get(pathToKey(path))}
      />
    </div>
  );
}
