/**
 * The built-in step for a virtual IP: adds the address, announces it, restores it if it disappears,
 * and removes it. The syntax is that of `ip address add` and keepalived: `10.0.0.100/24 dev eth0`.
 */
import { BlockList, isIP, isIPv6 } from 'node:net';
import type { Argv, Step } from '../guard/protocol.ts';

/** Addresses by interface name, in the format of `os.networkInterfaces()`. */
export type Interfaces = Readonly<Record<string, readonly InterfaceAddress[] | undefined>>;

interface InterfaceAddress {
  readonly cidr: string | null;
  readonly internal: boolean;
  /** Set for virtual IPs, which tells them apart from the host's own addresses. */
  readonly deprecated?: boolean;
}

/**
 * Names the scripts' arguments. `shared` is `true` if the host has its own address in a network
 * that contains the whole subnet.
 */
const prelude = `address=$1 prefix=$2 device=$3 shared=$4
warn() { echo "standby $STANDBY_GROUP: address $address $*" >&2; }
show() { ip -o address show dev "$device" to "$address" "$@" 2>/dev/null; }`;

/**
 * The primary address of a subnet is the source of outgoing connections, and removing it removes
 * the secondary ones. So in a shared network, the virtual IP is either secondary or a /32. The last
 * attempt is for BusyBox, which has no lifetimes.
 */
const ipv4 = `add() {
  if $shared && ! ip -o address show dev "$device" to "$address/$prefix" primary | grep -q "/$prefix "; then prefix=32; fi
  ip address replace "$address/$prefix" dev "$device" preferred_lft 0 2>/dev/null ||
    ip address replace "$address/$prefix" dev "$device"
}
announce() { arping -q -U -c "$1" -I "$device" "$address" >/dev/null 2>&1 || warn 'could not be announced: arping failed'; }`;

/**
 * `preferred_lft 0` keeps the kernel from choosing the address as a source. Duplicate address
 * detection must be off, because a hung predecessor may still have the address. The kernel
 * announces the address only if detection is turned off by sysctl, so `nodad` is the fallback.
 */
const ipv6 = `add() {
  settings=/proc/sys/net/ipv6/conf/$device
  if { dad=$(cat "$settings/accept_dad") && echo 1 >"$settings/ndisc_notify" && echo 0 >"$settings/accept_dad"; } 2>/dev/null; then
    ip address replace "$address/$prefix" dev "$device" preferred_lft 0
    tries=60
    while [ $((tries -= 1)) -ge 0 ] && show tentative -dadfailed | grep -q .; do sleep 0.05; done
    echo "$dad" >"$settings/accept_dad"
    show -tentative | grep -q . && return
  fi
  ip address del "$address/$prefix" dev "$device" 2>/dev/null
  ip address add "$address/$prefix" dev "$device" nodad preferred_lft 0 || return
  warn "could not be announced: that needs a link, write access to $settings, and net.ipv6.conf.all.accept_dad=0"
}
announce() { :; }`;

const start = `add || exit
announce 5 &`;

/** Announces in the foreground, because the background processes of a monitor are killed. */
const monitor = `if ! ip -o link show dev "$device" | grep -q LOWER_UP; then warn "is unreachable: $device is down"; exit 1; fi
show | grep -qv tentative && exit
warn "is missing from $device; restoring it"
add && announce 2`;

/** Succeeds if the address is gone, regardless of who removed it. */
const remove = `for length in "$prefix" $($shared && echo 32); do ip address del "$address/$length" dev "$device" 2>/dev/null; done
! show | grep -q .`;

/**
 * Without a device, uses the interface whose network contains the address. Throws TypeError if the
 * address is invalid or there is no such interface.
 */
export function addressStep(text: string, interfaces: Interfaces): Step {
  const [, address = '', givenPrefix, givenDevice] =
    /^([\da-fA-F:.]+)(?:\/(\d{1,3}))?(?:\s+dev\s+(\S+))?$/.exec(text.trim()) ?? [];
  const isV6 = isIPv6(address);
  const prefixMax = isV6 ? 128 : 32;
  const prefix = Number(givenPrefix ?? prefixMax);
  if (isIP(address) === 0 || prefix > prefixMax)
    throw new TypeError(`${text}: expected an address such as 10.0.0.100 or '10.0.0.100/24 dev eth0'`);
  const device = givenDevice ?? deviceFor(address, interfaces);
  const isShared = (interfaces[device] ?? []).some(
    (own) => own.deprecated !== true && !own.cidr?.startsWith(`${address}/`) && contains(own, address, prefix),
  );
  const args = [address, String(prefix), device, String(isShared && !isV6)];
  const script = (body: string): Argv => [
    '/bin/sh',
    '-c',
    [prelude, isV6 ? ipv6 : ipv4, body].join('\n'),
    'sh',
    ...args,
  ];
  return {
    name: `address ${address}`,
    command: script(start),
    stays: false,
    monitor: { command: script(monitor), intervalMs: 2_000, timeoutMs: 10_000, attempts: 3 },
    undo: script(remove),
    undoesLeftovers: true,
  };
}

/** Lists the external programs that the virtual IP steps among `steps` need. */
export function toolsFor(steps: readonly Step[]): string[] {
  const scripts = steps.filter(({ undoesLeftovers }) => undoesLeftovers).map(({ command }) => command[2]);
  if (scripts.length === 0) return [];
  return scripts.some((script) => script?.includes(ipv4)) ? ['ip', 'arping'] : ['ip'];
}

function deviceFor(address: string, interfaces: Interfaces): string {
  for (const [name, addresses = []] of Object.entries(interfaces)) {
    if (addresses.some((own) => !own.internal && contains(own, address))) return name;
  }
  throw new TypeError(`no network on this host contains ${address}: specify the device, as in '${address} dev eth0'`);
}

/** Checks whether the network of an interface address contains the subnet `address/prefix`. */
function contains({ cidr }: InterfaceAddress, address: string, prefix = 128): boolean {
  const [network = '', length] = cidr?.split('/') ?? [];
  if (isIP(network) !== isIP(address) || Number(length) > prefix) return false;
  const family = isIPv6(address) ? 'ipv6' : 'ipv4';
  const subnet = new BlockList();
  subnet.addSubnet(network, Number(length), family);
  return subnet.check(address, family);
}
