/** The dashboard's entry point. Renders the navigation and the view that the URL selects. */
import { render, type VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { followLogouts, logOut } from './api/session.ts';
import { Dialogs } from './components/action.tsx';
import { useLive, useSession } from './components/hooks.ts';
import { hasUnsavedInput } from './components/kept.ts';
import { Tag } from './components/layout.tsx';
import { Notices } from './components/notices.tsx';
import { Text } from './components/text.tsx';
import { findingsOf } from './live/findings.ts';
import { memberStatuses } from './live/members.ts';
import { type Live, startPolling } from './live/poll.ts';
import { keepUrlsPrivate, lastUrl, type Query, urlOf, useRoute } from './route.ts';
import { clock, counted } from './text/format.ts';
import { ClusterView } from './views/cluster.tsx';
import { CollectionsView } from './views/collections.tsx';
import { KeysView } from './views/keys.tsx';
import { LeasesView } from './views/leases.tsx';
import { LoadView } from './views/load.tsx';
import { LocksView } from './views/locks.tsx';
import { LoginView } from './views/login.tsx';
import { MaintenanceView } from './views/maintenance.tsx';
import { QueuesView } from './views/queues.tsx';
import { StandbyView } from './views/standby.tsx';
import { UsersView } from './views/users.tsx';
import { WatchView } from './views/watch.tsx';

interface View {
  readonly name: string;
  readonly title: string;
  readonly show: (query: Query) => VNode;
}

const views: readonly [View, ...View[]] = [
  { name: 'cluster', title: 'Cluster', show: () => <ClusterView /> },
  { name: 'load', title: 'Load', show: () => <LoadView /> },
  { name: 'keys', title: 'Keys', show: (query) => <KeysView query={query} /> },
  { name: 'collections', title: 'Collections', show: (query) => <CollectionsView query={query} /> },
  { name: 'watch', title: 'Watch', show: () => <WatchView /> },
  { name: 'leases', title: 'Leases', show: ({ id }) => <LeasesView selected={id} /> },
  { name: 'locks', title: 'Locks and elections', show: () => <LocksView /> },
  { name: 'queues', title: 'Queues and schedules', show: (query) => <QueuesView query={query} /> },
  { name: 'standby', title: 'Standby groups', show: () => <StandbyView /> },
  { name: 'maintenance', title: 'Maintenance', show: () => <MaintenanceView /> },
  { name: 'users', title: 'Users and roles', show: () => <UsersView /> },
];

/** While a login has expired, its user's page is only hidden, so that it is as it was after the next login. */
function App(): VNode {
  const { user, isLoginRequired } = useSession();
  return (
    <>
      {(user !== undefined || !isLoginRequired) && (
        <div key={user} class="page" hidden={isLoginRequired}>
          <Page />
        </div>
      )}
      {isLoginRequired && (
        <main class="centered">
          <LoginView />
        </main>
      )}
      <Dialogs />
    </>
  );
}

function Page(): VNode {
  const route = useRoute();
  const view = views.find(({ name }) => name === route.view) ?? views[0];
  const live = useLive();
  const heading = useRef<HTMLHeadingElement>(null);
  const isFirst = useRef(true);
  useEffect(() => {
    document.title = `${view.title} · quorate`;
    // Moves keyboard and screen reader focus to the new view.
    if (!isFirst.current) heading.current?.focus();
    isFirst.current = false;
  }, [view]);
  return (
    <>
      <button type="button" class="skip" onClick={() => heading.current?.focus()}>
        Skip to content
      </button>
      <Sidebar live={live} view={view} />
      <main>
        <h1 ref={heading} tabIndex={-1}>
          {view.title}
        </h1>
        <Outage live={live} />
        {view.show(route.query)}
      </main>
      <Notices />
    </>
  );
}

function Sidebar({ live, view }: { readonly live: Live; readonly view: View }): VNode {
  const [isOpen, setOpen] = useState(false);
  const { token, user } = useSession();
  const own = live.latest && memberStatuses(live.latest).find(({ isOwn }) => isOwn);
  return (
    <header class="top">
      <div class="sticky">
        <div class="brand">
          <a href="#/cluster">quorate</a>
          {own !== undefined && <span class="muted">{own.name}</span>}
          <Health live={live} />
          <button
            type="button"
            class="menu"
            aria-expanded={isOpen}
            aria-controls="views"
            onClick={() => setOpen(!isOpen)}
          >
            Menu
          </button>
        </div>
        <nav id="views" aria-label="Views" class={isOpen ? 'views open' : 'views'}>
          {views.map(({ name, title }) => (
            <a
              key={name}
              href={name === view.name ? urlOf(name) : lastUrl(name)}
              aria-current={name === view.name ? 'page' : undefined}
              onClick={() => setOpen(false)}
            >
              {title}
            </a>
          ))}
          {token !== undefined && (
            <p class="user">
              <Text text={user ?? ''} />{' '}
              <button type="button" class="small" onClick={confirmLogout}>
                Log out
              </button>
            </p>
          )}
        </nav>
      </div>
    </header>
  );
}

function confirmLogout(): void {
  if (!hasUnsavedInput() || confirm('Log out and discard your unsaved edits?')) logOut();
}

/** A badge that summarizes cluster health on every view. */
function Health({ live: { latest, outage } }: { readonly live: Live }): VNode {
  if (outage !== undefined) return <Tag kind="error">{outage.isRejected ? 'rejected' : 'not responding'}</Tag>;
  if (latest === undefined) return <Tag>…</Tag>;
  const findings = findingsOf(latest);
  if (findings.length === 0) return <Tag kind="good">healthy</Tag>;
  const isFailing = findings.some(({ level }) => level === 'error');
  return (
    <a href="#/cluster">
      <Tag kind={isFailing ? 'error' : 'warning'}>
        {isFailing ? 'writes failing' : counted(findings.length, 'warning')}
      </Tag>
    </a>
  );
}

function Outage({ live: { outage, latest } }: { readonly live: Live }): VNode {
  return (
    <div role="alert">
      {outage !== undefined && (
        <p class="failure">
          {outage.isRejected ? 'Rejected' : 'No response'} since {clock(outage.since)}: {outage.reason}.{' '}
          {latest !== undefined && 'The data shown is stale. Try the dashboard of another member.'}
        </p>
      )}
    </div>
  );
}

addEventListener('beforeunload', (event) => {
  if (hasUnsavedInput()) event.preventDefault();
});
keepUrlsPrivate();
followLogouts();
startPolling();
render(<App />, document.body);
