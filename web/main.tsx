import { render, type VNode } from 'preact';
import { address } from './data/addresses.ts';
import { logInByToken, logOut, post, refresh, useApi } from './data/api.ts';
import { takeTokenFromUrl } from './data/link-login.ts';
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
  const { data: hasLink, error } = useApi(address('link'), 4000);
  if (hasLink !== undefined) return hasLink ? <LinkLogin /> : <PasswordLogin />;
  return (
    <main class="login">
      <Notice text={error} />
    </main>
  );
}

async function logInByLink(linkOrToken: string): Promise<void> {
  if (!(await logInByToken(linkOrToken.replace(/^.*token=/, '').trim()))) {
    throw new Error(
      'This is not the token of this console. A node without a data directory makes a new one at each start.',
    );
  }
  refresh();
}

/** What a visitor without the link sees at a console without accounts. */
function LinkLogin(): VNode {
  const { isBusy, error, start } = useWork();
  return (
    <main class="login">
      <form class="card stack" onSubmit={onSubmit(({ token = '' }) => start(() => logInByLink(token)))}>
        <Brand />
        <h1>Log in with the link</h1>
        <p>This console has no accounts yet. Open the link that its node printed when it started, or paste it here.</p>
        <p class="muted">
          A node with a data directory also keeps the token there, in the file <code>console-token</code>. A program
          reads the link as <code>loginUrl</code> of its console.
        </p>
        <label class="field">
          Link or token
          <input name="token" type="password" autocomplete="off" required autofocus />
        </label>
        <Notice text={error} />
        <button class="primary" aria-disabled={isBusy}>
          Log in
        </button>
      </form>
    </main>
  );
}

function PasswordLogin(): VNode {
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
takeTokenFromUrl();
// A link that is pasted into an open tab changes only the fragment.
addEventListener('hashchange', () => (takeTokenFromUrl() ? refresh() : undefined));
render(<App />, document.body);
