/** Notifies the service manager when a runner has joined its group and when it stops. */
import { type LogFields, silentLogger } from '@quorate/base';

type ServiceState = 'READY=1' | 'STOPPING=1';

/** Reports each state once. Does nothing without a service manager. */
export function serviceNotifier(
  environment: Readonly<Record<string, string | undefined>>,
  log: (text: string) => void,
): (state: ServiceState) => void {
  const reported = new Set<ServiceState>();
  const warn = (message: string, { address, error }: LogFields = {}): void =>
    log(`${message} (${String(address)}): ${String(error)}`);
  return (state) => {
    if ((environment['NOTIFY_SOCKET'] ?? '') === '' || reported.has(state)) return;
    reported.add(state);
    void import('@quorate/runtime').then(({ notifyServiceManager }) =>
      notifyServiceManager(state, environment, { ...silentLogger, warn }),
    );
  };
}
