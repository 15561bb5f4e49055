import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { TokenInfo } from '../../../src/node/logins/api-tokens.ts';
import { address } from '../../data/addresses.ts';
import { post, useApi } from '../../data/api.ts';
import type { ViewProps } from '../../data/cluster.ts';
import { timeToText } from '../../data/format.ts';
import { parameter } from '../../data/routing.ts';
import { isRecord, withValue } from '../../forms/form-values.ts';
import { useDeclaredKinds } from '../../forms/kind-schemas.ts';
import { SchemaForm } from '../../forms/schema-form.tsx';
import { Card, Code, NextStep, Notice, Show } from '../../ui/basics.tsx';
import { Action, Dialog, type FormValues, useWork } from '../../ui/forms.tsx';
import { Pages, Table } from '../../ui/table.tsx';
import { permissionsToText } from './permissions-text.ts';

const pageRows = 50;
const lifetimeDays = [1, 7, 30, 90, 366];

/** Lists the user's API tokens. An administrator sees the tokens of all users. */
export function Tokens({ session }: ViewProps): VNode {
  const loaded = useApi(address('tokens'), 10_000);
  const [isDialogOpen, setDialogOpen] = useState(false);
  const [created, setCreated] = useState<{ readonly id: string; readonly token: string }>();
  const add = session.isAccount && (
    <button class="primary" aria-haspopup="dialog" onClick={() => setDialogOpen(true)}>
      New token
    </button>
  );
  const empty = session.isAccount
    ? 'There is no token. A program sends one in place of your password, and you can end it at any time.'
    : 'There is no token. Log in with an account to make one.';
  return (
    <>
      {created !== undefined && <NewToken token={created.token} onDone={() => setCreated(undefined)} />}
      <Card
        title="Tokens"
        note="A token never has more permissions than its account, and is revoked when the password changes."
        tools={add}
      >
        <Show of={loaded}>{(all) => (all.length === 0 ? <NextStep text={empty} /> : <TokenTable all={all} />)}</Show>
      </Card>
      {isDialogOpen && <TokenDialog onMade={setCreated} onClose={() => setDialogOpen(false)} />}
    </>
  );
}

function toRevokeButton({ id, label, user }: TokenInfo): VNode {
  return (
    <Action
      label="Revoke"
      isDangerous
      question={`The token "${label}" of ${user} ends immediately, with all that it has open.`}
      run={() => post('tokens/revoke', { id })}
    />
  );
}

function TokenTable({ all }: { all: readonly TokenInfo[] }): VNode {
  // The server returns all tokens, so the cursor `after` is just a row offset.
  const start = Number(parameter('after')) || 0;
  const rows = all.toSorted((left, right) => right.createdMs - left.createdMs).slice(start, start + pageRows);
  return (
    <>
      <Table
        name="Tokens"
        rows={rows}
        keyOf={({ id }) => id}
        columns={[
          ['Label', ({ label }) => label],
          ['Account', ({ user }) => user],
          ['Id', ({ id }) => <Code of={id} />],
          [
            'Permissions',
            ({ rights }) => (rights ? permissionsToText(rights) || 'none' : 'those of its account'),
            'wide',
          ],
          ['Made', ({ createdMs }) => timeToText(createdMs)],
          ['Expires', ({ expiresMs }) => timeToText(expiresMs)],
          ['Actions', toRevokeButton, 'right'],
        ]}
      />
      <Pages next={start + pageRows < all.length ? String(start + pageRows) : undefined} />
    </>
  );
}

function TokenDialog(props: { onMade: (created: { id: string; token: string }) => void; onClose: () => void }): VNode {
  const schema = useDeclaredKinds()?.parts['token-rights'];
  const [isLimited, setLimited] = useState(false);
  const [permissions, setPermissions] = useState<unknown>({});
  const create = async ({ label = '', life, password = '' }: FormValues): Promise<void> => {
    // `life` is the selected choice, such as `30 days`.
    const lifeMs = Number.parseInt(life ?? '', 10) * 86_400_000;
    const restriction = isLimited && { rights: isRecord(permissions) ? permissions : {} };
    props.onMade(await post('tokens/create', { label, lifeMs, password, ...restriction }));
  };
  return (
    <Dialog
      label="Make the token"
      question="The console shows the token only once."
      fields={[
        { name: 'label', label: 'Label', hint: 'What it is for, such as grafana', isRequired: true },
        {
          name: 'life',
          label: 'Expires after',
          initial: '30 days',
          choices: lifetimeDays.map((days) => (days === 1 ? '1 day' : `${days} days`)),
        },
      ]}
      run={create}
      onClose={props.onClose}
    >
      <div class="form-choices">
        <label>
          <input type="checkbox" checked={isLimited} onChange={() => setLimited(!isLimited)} />
          Give it only some of my permissions
        </label>
      </div>
      {isLimited && schema !== undefined && (
        <SchemaForm
          schema={schema}
          value={permissions}
          onChange={(path, value) => setPermissions((old: unknown) => withValue(old, path, value))}
        />
      )}
      <label class="field">
        Your password
        <input name="password" type="password" autocomplete="current-password" required />
      </label>
    </Dialog>
  );
}

function NewToken({ token, onDone }: { token: string; onDone: () => void }): VNode {
  const [isCopied, setCopied] = useState(false);
  const { error, start } = useWork();
  const copy = async (): Promise<void> => {
    await navigator.clipboard.writeText(token);
    setCopied(true);
  };
  return (
    <Card title="Your new token" note="Copy it now. Nobody can show it again.">
      <div class="stack">
        <p role="status">
          <code class="new-token">{token}</code>
        </p>
        <p class="muted">
          A program sends it as the header <code>Authorization: Bearer TOKEN</code>.
        </p>
        <Notice text={error} />
        <div class="row">
          {isSecureContext && <button onClick={() => start(copy)}>{isCopied ? 'Copied' : 'Copy'}</button>}
          <button onClick={onDone}>Hide it</button>
        </div>
      </div>
    </Card>
  );
}
