import type { VNode } from 'preact';
import { useEffect, useErrorBoundary, useRef, useState } from 'preact/hooks';
import type { SessionInfo } from '../src/console/access/session-handlers.ts';
import { address } from './data/addresses.ts';
import { logOut, messageOf, useApi } from './data/api.ts';
import { useCluster, type ViewProps } from './data/cluster.ts';
import { useModuleProblems } from './data/module-problems.ts';
import { linkTo, viewName } from './data/routing.ts';
import { NextStep, Notice, Text } from './ui/basics.tsx';
import { ChangePassword } from './ui/change-password.tsx';
import { useWork } from './ui/forms.tsx';
import { type View, views } from './view-list.ts';
import { switchTheme } from './ui/theme.ts';

/** The page layout: the navigation, the header and the selected view. */
export function Shell({ session }: { session: SessionInfo }): VNode {
  const [hash, setHash] = useState(location.hash);
  const heading = useRef<HTMLHeadingElement>(null);
  const cluster = useCluster(session);
  // Sort the most severe problems first. The tones are `bad` and `warn`, so the alphabetical order does that.
  const problems = [...(cluster.data?.problems ?? []), ...useModuleProblems(session)].toSorted((left, right) =>
    left.tone.localeCompare(right.tone),
  );
  const props = { session, cluster, problems };
  const allowedViews = views.filter(({ area, isForOperator, isForTenant }) => {
    // A tenant is a customer who shares the cluster, and an operator is any user without a tenant. Some views are only
    // for one of them.
    if (session.tenant === undefined ? isForTenant : isForOperator) return false;
    // `session.view` lists the areas that the user may view. A view without an area needs the permission to subscribe
    // instead.
    return area === undefined ? session.maySubscribe : [area].flat().some((one) => session.view.includes(one));
  });
  const view = allowedViews.find(({ name }) => name === viewName() || viewName() === '');
  const title = view?.title ?? 'Not available';
  useEffect(() => {
    const update = (): void => setHash(location.hash);
    addEventListener('hashchange', update);
    update();
    return () => removeEventListener('hashchange', update);
  }, []);
  useEffect(() => {
    document.title = `${title} · ${session.node} · scalebus`;
    // After navigation, move the focus to the heading, so that a screen reader starts at the new view. A filter inside
    // the view keeps the focus.
    if (!document.activeElement?.closest('main')) heading.current?.focus();
  }, [hash]);
  return (
    <div class="shell">
      <Navigation session={session} allowed={allowedViews} current={view} skip={() => heading.current?.focus()} />
      <main class="stack">
        <header class="top">
          <div>
            <h1 ref={heading} tabIndex={-1}>
              {title}
            </h1>
            <p>{view?.about ?? 'There is no such view, or your roles do not include it.'}</p>
          </div>
          <div class="row" role="status">
            {session.view.includes('alarms') && session.modules.includes('alarms') && <AlarmCount />}
            <Health {...props} />
          </div>
        </header>
        {view !== undefined && <Content key={view.name} view={view} {...props} />}
        {view?.command !== undefined && (
          <p class="muted">
            In a terminal: <code>scalebus {view.command}</code>
          </p>
        )}
      </main>
    </div>
  );
}

/** Renders a view, or explains why it cannot be shown. */
function Content({ view, ...props }: ViewProps & { view: View }): VNode {
  const [error] = useErrorBoundary(reportError);
  if (error !== undefined) return <Notice text={`This view has failed: ${messageOf(error)}`} />;
  // `needs` is `[module, advice, command]`. The view works only if some node runs that module, such as the MQTT broker.
  // Otherwise the page shows the advice and the command that starts such a node.
  if (view.needs !== undefined && !props.session.modules.includes(view.needs[0])) {
    // A tenant cannot start a node, so do not suggest it.
    if (props.session.tenant !== undefined) {
      return <NextStep text="The cluster does not offer this yet. Ask its operator." />;
    }
    return <NextStep text={view.needs[1]} command={view.needs[2]} />;
  }
  return <view.Content {...props} />;
}

function Health({ cluster: { data, error }, problems }: ViewProps): VNode | null {
  if (error !== undefined) return <span class="badge large bad">No connection</span>;
  const { length } = problems;
  if (data === undefined && length === 0) return null;
  return (
    <a class={`badge large ${problems[0]?.tone ?? 'good'}`} href={linkTo(length === 0 ? 'nodes' : 'overview')}>
      {['All nodes healthy', '1 problem'][length] ?? `${length} problems`}
    </a>
  );
}

function AlarmCount(): VNode | null {
  const total = useApi(address('alarms', { limit: 1 }), 5000).data?.total ?? 0;
  if (total === 0) return null;
  return (
    <a class="badge large warn" href={linkTo('alarms')}>
      {total === 1 ? '1 alarm' : `${total} alarms`}
    </a>
  );
}

/** The logo and name of the product. */
export function Brand(): VNode {
  return (
    <div class="brand">
      <img src={document.querySelector<HTMLLinkElement>('link[rel=icon]')?.href} alt="" />
      scalebus
    </div>
  );
}

function Navigation({
  session,
  allowed,
  current,
  skip,
}: {
  session: SessionInfo;
  allowed: readonly View[];
  current: View | undefined;
  skip: () => void;
}): VNode {
  const { error, start } = useWork();
  const [isOpen, setOpen] = useState(false);
  return (
    <header class={isOpen ? 'side open' : 'side'} onKeyDown={({ key }) => key === 'Escape' && setOpen(false)}>
      <button class="skip" onClick={skip}>
        Skip to the content
      </button>
      <Brand />
      <button class="menu" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        Menu
      </button>
      <nav aria-label="Views">
        {[...new Set(allowed.map(({ group }) => group))].map((group) => (
          <div key={group} role="group" aria-label={group}>
            <p aria-hidden="true">{group}</p>
            {allowed
              .filter((view) => view.group === group)
              .map((view) => (
                <a
                  key={view.name}
                  href={linkTo(view.name)}
                  aria-current={view === current ? 'page' : undefined}
                  onClick={() => setOpen(false)}
                >
                  <svg viewBox="0 0 24 24" aria-hidden="true">
                    <path d={view.icon} />
                  </svg>
                  {view.title}
                </a>
              ))}
          </div>
        ))}
      </nav>
      <div class="user">
        <p>
          <b>
            <Text of={session.user} max={40} />
          </b>{' '}
          at {session.node}
        </p>
        <div class="row">
          <button onClick={switchTheme}>Light / dark</button>
          {session.isAccount && <ChangePassword />}
          <button onClick={() => start(() => logOut())}>Log out</button>
        </div>
        <Notice text={error} />
      </div>
    </header>
  );
}
