import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { dirname } from 'node:path';
import { text } from 'node:stream/consumers';
import { root } from '../../tools/command.ts';
import { sh } from './network.ts';
import { eventually } from './suite.ts';

/** Emulation is slow, and this limit only catches hangs. */
export const guestTimeoutMs = 1_200_000;

/** Returns the directory in which `build-guest` has installed a minimal Debian. */
export function debianRoot(): string {
  const path = `${process.env['CI_CACHE']}/guest`;
  assert.ok(
    existsSync(`${path}/installed-by`),
    `Debian is missing: run "CI_CACHE=${dirname(path)} .ci/install guest"`,
  );
  return path;
}

const address = '10.0.0.1';
const commandPort = 2222;

const files = {
  hostname: 'db1',
  hosts: '127.0.0.1 localhost\n127.0.1.1 db1',
  'resolv.conf': 'nameserver 127.0.0.1',
  'systemd/network/lan.network': `[Match]\nName=e*\n[Network]\nAddress=${address}/24\nLinkLocalAddressing=no\nIPv6AcceptRA=no`,
  // The test sends its commands to this port, which only the test's own switch can reach.
  'systemd/system/commands.socket': `[Socket]\nListenStream=${commandPort}\nAccept=yes\n[Install]\nWantedBy=sockets.target`,
  'systemd/system/commands@.service':
    '[Service]\nExecStart=-/bin/bash\nStandardInput=socket\nWorkingDirectory=/root',
};

/** A machine with Debian, systemd and the installed archive. QEMU emulates it, so it needs no KVM. */
export class Guest {
  readonly address: string = address;
  #emulator: ChildProcess | undefined;

  constructor() {
    sh(
      `cp -a '${debianRoot()}' image; cp -a "$PREFIX"/. image/usr/local; cp -r '${root}/deploy' image/root; rm -f image/etc/resolv.conf`,
    );
    for (const [name, content] of Object.entries(files)) writeFileSync(`image/etc/${name}`, `${content}\n`);
    sh(`chroot image /usr/bin/systemctl --quiet --root / enable commands.socket systemd-networkd
      chroot image /usr/bin/systemctl --quiet --root / mask apt-daily.timer apt-daily-upgrade.timer ldconfig.service getty.target
      mkfs.ext4 -q -d image disk.img 12G
      ip tuntap add db1 mode tap
      ip link set db1 master switch up`);
  }

  async powerOn(): Promise<void> {
    const options = [
      ['-nodefaults', '-display', 'none', '-m', '2G', '-cpu', 'Westmere', '-serial', 'file:console.log'],
      ['-kernel', `${debianRoot()}/vmlinuz`],
      // The kernel's check of its timer can fail if the emulator has to wait for a core.
      ['-append', 'root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet mitigations=off no_timer_check'],
      ['-drive', 'file=disk.img,format=raw,if=none,id=disk', '-device', 'nvme,drive=disk,serial=1'],
      ['-netdev', 'tap,id=lan,ifname=db1,script=no,downscript=no'],
      ['-device', 'virtio-net-pci,netdev=lan,romfile='],
    ];
    this.#emulator = spawn('qemu-system-x86_64', options.flat(), { stdio: ['ignore', 'inherit', 'inherit'] });
    this.#emulator.on('exit', (_code, signal) => assert.equal(signal, 'SIGKILL', 'the emulator exited'));
    await eventually(() => this.#bootId(), guestTimeoutMs);
  }

  /** Loses the guest's page cache, but nothing that the guest has sent to its disk. */
  async cutPower(): Promise<void> {
    assert.ok(this.#emulator);
    this.#emulator.kill('SIGKILL');
    await once(this.#emulator, 'exit');
  }

  async reboot(): Promise<void> {
    const before = await this.#bootId();
    // The delay lets the command's own service respond first.
    await this.run('systemd-run --on-active=5 --timer-property=AccuracySec=1s systemctl reboot');
    await eventually(() => assert.rejects(this.#bootId()), guestTimeoutMs);
    await eventually(async () => assert.notEqual(await this.#bootId(), before), guestTimeoutMs);
  }

  /** Runs a script as root, which must succeed. Returns its output. */
  async run(script: string, timeoutMs: number = guestTimeoutMs): Promise<string> {
    const socket = connect({ host: address, port: commandPort, signal: AbortSignal.timeout(timeoutMs) });
    socket.write(`(set -e\n${script}\n) </dev/null 2>&1; echo "exit code $?"; exit\n`);
    const output = await text(socket);
    const success = 'exit code 0\n';
    assert.ok(output.endsWith(success), `in the guest, "${script.trim()}" failed:\n${output}`);
    return output.slice(0, -success.length).trim();
  }

  #bootId(): Promise<string> {
    return this.run('cat /proc/sys/kernel/random/boot_id', 60_000);
  }
}
