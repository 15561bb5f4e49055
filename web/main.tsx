import { render, type VNode } from 'preact';
import { address } from './data/addresses.ts';
import { logOut, post, refresh, useApi } from './data/api.ts';
import { Brand, Shell } from './shell.tsx';
import { Notice } from './ui/basics.tsx';
import { changePassword, PasswordFields } from './ui/change-password.tsx';
import { onSubmit, useWork } from './ui/forms.tsx';
import { restoreTheme } from './ui/theme.ts';

/**
 * The root of the web console, the single-page application with which people watch and manage a cluster. It polls the
 * session, and shows the login form, the form for a required password change, or the console itself. `session` is
 * `undefined` while it loads, and `null` if nobody is logged in.
 */
function App(): VNode {
  const { data: session, error } = useApi(address('session'), 4000);
  if (session === undefined) {
    return (
      <main class="login">
        <Notice text={error} />
      </main>
    );
  }
  if (session === null) return <Login />;
  return session.mustChangePassword ? <FirstPassword /> : <Shell key={session.user} session={session} />;
}

function FirstPassword(): VNode {
  const { isBusy, error, start } = useWork();
  return (
    <main class="login">
      <form
        class="card stack"
        onSubmit={onSubmit((values) => start(() => changePassword(values).then(() => refresh())))}
      >
        <Brand />
        <h1>Choose a password</h1>
        <p>Replace the password that you were given. Then log in with the new one.</p>
        <PasswordFields />
        <Notice text={error} />
        <button class="primary" aria-disabled={isBusy}>
          Change the password
        </button>
        <button type="button" onClick={() => start(() => logOut())}>
          Log out
        </button>
      </form>
    </main>
  );
}

function Login(): VNode {
  const { isBusy, error, start } = useWork();
  const { data: hasProvider } = useApi(address('oidc'), 60_000);
  return (
    <main class="login">
      <form
        class="card stack"
        onSubmit={onSubmit(({ name = '', password = '' }) =>
          start(() => post('login', { name, password }).then(() => refresh())),
        )}
      >
        <Brand />
        <h1>Log in</h1>
        <label class="field">
          Account
          <input name="name" autocomplete="username" required autofocus />
        </label>
        <label class="field">
          Password
          <input name="password" type="password" autocomplete="current-password" required />
        </label>
        <Notice text={error} />
        <button class="primary" aria-disabled={isBusy}>
          Log in
        </button>
        {hasProvider === true && <a href="api/oidc-login">Log in with single sign-on</a>}
      </form>
    </main>
  );
}

restoreTheme();
render(<App />, document.body);
