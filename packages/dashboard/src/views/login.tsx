/** The login form, shown when authentication is enabled. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { call } from '../api/gateway.ts';
import { loggedIn } from '../api/session.ts';
import { useRequest, useSession } from '../components/hooks.ts';
import { Text } from '../components/text.tsx';
import { readMetrics } from '../live/poll.ts';

export function LoginView(): VNode {
  const { user, failure } = useSession();
  const [error, setError] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  const isLearner = useRequest(() => readMetrics(), []).value?.value('etcd_server_is_learner') === 1;
  const submit = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    const [name, password] = [String(fields.get('name')), String(fields.get('password'))];
    setBusy(true);
    try {
      const { token } = await call<{ token: string }>('auth/authenticate', { name, password });
      loggedIn(name, token);
    } catch (reason) {
      setError(reason instanceof Error ? reason.message : String(reason));
    }
    setBusy(false);
  };
  return (
    <form class="login" onSubmit={(event) => void submit(event)}>
      <h1>Log in</h1>
      {user === undefined ? (
        <p class="muted">
          This cluster requires authentication. The dashboard has the permissions of the user you log in as.
        </p>
      ) : (
        <p>
          Your login has expired, or was ended by a restart or by a change of users or roles. Log in as{' '}
          <b>
            <Text text={user} />
          </b>{' '}
          to continue with what you had open. Logging in as another user discards it.
        </p>
      )}
      {isLearner && (
        <p class="finding warning">
          This member is a learner, which accepts no login. Use the dashboard of a voting member.
        </p>
      )}
      {failure !== undefined && (
        <p class="failure" role="alert">
          {failure}
        </p>
      )}
      <label>
        User
        <input name="name" required autocomplete="username" spellcheck={false} autocapitalize="off" />
      </label>
      <label>
        Password
        <input name="password" type="password" required autocomplete="current-password" />
      </label>
      <div role="alert">{error !== undefined && <p class="failure">Login failed: {error}.</p>}</div>
      <button type="submit" class="main" disabled={isBusy}>
        Log in
      </button>
    </form>
  );
}
