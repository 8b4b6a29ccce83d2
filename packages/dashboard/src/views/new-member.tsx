/** The action that adds a member, and the command that starts it. */
import type { VNode } from 'preact';
import { call } from '../api/gateway.ts';
import { idText, type Member } from '../api/messages.ts';
import { RejectedError } from '../api/outcome.ts';
import type { Action } from '../components/action.tsx';
import { Code, Text } from '../components/text.tsx';
import { fromText } from '../text/bytes.ts';
import { commandLine, shellQuote } from '../text/shell.ts';

interface NewMember {
  readonly name: string;
  readonly peerUrls: readonly string[];
  /** Empty for port 2379 on the host of the first peer URL. */
  readonly clientUrl: string;
}

/** The cluster learns a name and a client URL only at startup, so the browser keeps them under this key. */
function storageKey(peerUrls: readonly string[]): string {
  return `new-member ${peerUrls.join()}`;
}

export function addMember(members: readonly Member[]): Action {
  return {
    title: 'Add member',
    verb: 'Add member',
    fields: [
      { name: 'name', label: 'Name', value: unusedName(members) },
      { name: 'url', label: 'Peer URL', hint: 'Where peers will reach the new member, such as http://10.0.0.4:2380' },
      { name: 'clientUrl', label: 'Client URL', hint: 'Default: port 2379 on the same host', isOptional: true },
      {
        name: 'kind',
        label: 'Type',
        choices: [
          { value: 'learner', label: 'learner (catches up before it votes)' },
          { value: 'voter', label: 'voting member' },
        ],
      },
    ],
    effect: (values) => {
      const member = newMemberOf(values);
      return (
        <>
          <p>
            {values['kind'] === 'learner'
              ? 'A learner replicates the data but does not vote, so it cannot block writes. Promote it once it has caught up.'
              : 'A voting member increases the cluster size for quorum immediately, even before it is running, so start it promptly.'}
          </p>
          {problemOf(member, members) === undefined && <StartCommand member={member} others={members} />}
        </>
      );
    },
    command: (values) => {
      const { name, peerUrls } = newMemberOf(values);
      const flags = `--peer-urls=${shellQuote(fromText(peerUrls.join()))}${values['kind'] === 'learner' ? ' --learner' : ''}`;
      return commandLine(`kvctl member add ${flags}`, fromText(name));
    },
    run: async (values) => {
      const member = newMemberOf(values);
      const problem = problemOf(member, members);
      if (problem !== undefined) throw new RejectedError(problem);
      // The member may be added even if the request fails.
      localStorage.setItem(storageKey(member.peerUrls), JSON.stringify(member));
      await call('cluster/member/add', { peerURLs: member.peerUrls, isLearner: values['kind'] === 'learner' });
      return `Added ${member.name}. Start it with the command below the list of members.`;
    },
  };
}

/** Shows the command for each member that has been added, but has never started. */
export function UnstartedMembers({ members }: { readonly members: readonly Member[] }): VNode {
  const unstarted = members.filter(({ name, peerURLs = [] }) => !name && peerURLs.every(isHostAndPort));
  return (
    <>
      {unstarted.map((one) => {
        const peerUrls = one.peerURLs ?? [];
        const stored = localStorage.getItem(storageKey(peerUrls));
        const member: NewMember = stored === null ? { name: nameOf(one), peerUrls, clientUrl: '' } : JSON.parse(stored);
        return (
          <div key={one.ID} class="spaced">
            <h3>
              The member at <Text text={peerUrls.join(', ')} /> has not started
            </h3>
            <StartCommand member={member} others={members.filter((other) => other !== one)} />
          </div>
        );
      })}
    </>
  );
}

function StartCommand({ member, others }: { readonly member: NewMember; readonly others: readonly Member[] }): VNode {
  return (
    <>
      <p>
        Once it is added, start it on its host with this command. Add the other flags that your members use, such as
        those for TLS, the peer secret and the quota.
      </p>
      <p class="command">
        <Code text={startCommand(member, others)} />
      </p>
    </>
  );
}

function startCommand({ name, peerUrls, clientUrl }: NewMember, others: readonly Member[]): string {
  const cluster = [
    ...others.flatMap((other) => other.peerURLs?.map((url) => `${nameOf(other)}=${url}`) ?? []),
    ...peerUrls.map((url) => `${name}=${url}`),
  ];
  const advertised = clientUrl || peerUrls[0]!.replace(/\d+$/, '2379');
  const flags = {
    name,
    'data-dir': `${name}.kvd`,
    'listen-peer-urls': [...new Set(peerUrls.map(listenUrl))].join(),
    'initial-advertise-peer-urls': peerUrls.join(),
    'listen-client-urls': listenUrl(advertised),
    'advertise-client-urls': advertised,
    'initial-cluster': cluster.join(),
    'initial-cluster-state': 'existing',
  };
  return ['kvd', ...Object.entries(flags).map(([flag, value]) => `--${flag} ${shellQuote(fromText(value))}`)].join(' ');
}

/** A member listens only on IP addresses, so a host name becomes all interfaces. */
function listenUrl(url: string): string {
  const isAddress = /\/\/(?:[\d.]+|\[.+\]|localhost):/.test(url);
  return isAddress ? url : url.replace(/\/\/.+:/, '//0.0.0.0:');
}

function newMemberOf({ name = '', url = '', clientUrl = '' }: Readonly<Record<string, string>>): NewMember {
  return { name: name.trim(), peerUrls: [url.trim()], clientUrl: clientUrl.trim() };
}

/** Returns why the start command would not work. */
function problemOf({ name, peerUrls, clientUrl }: NewMember, members: readonly Member[]): string | undefined {
  if (!/^[^,=]+$/.test(name)) return 'the name must not be empty, or contain "," or "="';
  if (members.some((member) => member.name === name)) return 'another member has this name';
  if (members.some(({ peerURLs }) => peerURLs?.includes(peerUrls[0]!))) return 'another member has this peer URL';
  if (!peerUrls.every(isHostAndPort)) return 'the peer URL must have the form http://host:port or https://host:port';
  if (clientUrl === '' || (isHostAndPort(clientUrl) && !peerUrls.includes(clientUrl))) return undefined;
  return 'the client URL must have the form http://host:port or https://host:port, and differ from the peer URL';
}

function isHostAndPort(url: string): boolean {
  return /^https?:\/\/[^/,\s]+:\d+$/.test(url);
}

function nameOf({ name, ID }: Member): string {
  return name || `member-${idText(ID)}`;
}

function unusedName(members: readonly Member[]): string {
  let number = members.length + 1;
  while (members.some(({ name }) => name === `m${number}`)) number++;
  return `m${number}`;
}
