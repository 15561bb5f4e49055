import type { VNode } from 'preact';
import { post } from '../data/api.ts';
import { Action, type FormValues } from './forms.tsx';

/** A button with which users change their own password. */
export function ChangePassword(): VNode {
  return (
    <Action
      label="Password"
      question="A new password ends all your sessions and tokens. Then log in again."
      run={changePassword}
    >
      <PasswordFields />
    </Action>
  );
}

/** The inputs of `changePassword`. */
export function PasswordFields(): VNode {
  return (
    <>
      <Secret name="old" label="Old password" kind="current-password" />
      <Secret name="password" label="New password" kind="new-password" />
      <Secret name="again" label="The same again" kind="new-password" />
    </>
  );
}

function Secret({ name, label, kind }: { name: string; label: string; kind: string }): VNode {
  return (
    <label class="field">
      {label}
      <input name={name} type="password" autocomplete={kind} required />
    </label>
  );
}

/** Changes the user's password. Rejects if the two new passwords differ, or if the server refuses. */
export async function changePassword({ old = '', password = '', again }: FormValues): Promise<void> {
  if (password !== again) throw new Error('The two new passwords differ.');
  await post('password', { old, password });
}
