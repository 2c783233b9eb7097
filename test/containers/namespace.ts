/** One scenario's Kubernetes namespace, with the means of an operator and of a cloud provider. This file runs inside `with-kubelet`. */

import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { chmodSync, mkdirSync, readdirSync, readFileSync, renameSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import type { ClientOptions } from '../../clients/typescript/src/index.ts';
import type { Pod } from '../../deploy/helm/controller/kubernetes.ts';
import { request } from '../../deploy/helm/controller/request.ts';
import { root } from '../../tools/command.ts';
import { eventually as eventuallyWithin } from '../hosts/suite.ts';
import { program } from '../support/clusters/program.ts';

const volumeCount = 16;

/** Retries until `check` doesn't throw. The time limit only catches hangs. */
export function eventually<Result>(check: () => Result | Promise<Result>): Promise<Result> {
  return eventuallyWithin(check, 420_000);
}

/** Returns the commands in the first code block under a heading of the Kubernetes guide or its reference. */
export function procedure(
  heading: string,
  folder: 'operating' | 'reference' = 'operating',
): readonly string[] {
  const page = readFileSync(join(root, 'docs', folder, 'kubernetes.md'), 'utf8');
  const block = new RegExp(`^##+ ${heading}\n[^]*?\`\`\`sh\n([^]*?)\n\`\`\``, 'm').exec(page)?.[1];
  return block?.split(/(?<!\\)\n/) ?? assert.fail(`the guide has no procedure "${heading}"`);
}

export function isReady({ metadata, status }: Pod): boolean {
  const conditions = metadata.deletionTimestamp === undefined ? (status.conditions ?? []) : [];
  return conditions.some(({ type, status: value }) => type === 'Ready' && value === 'True');
}

export class Namespace {
  readonly name: string;
  readonly directory: string;
  /** The variables of `sh`. */
  readonly environment: NodeJS.ProcessEnv;
  /** The current pods of all nodes, by name. */
  readonly pods: Map<string, Pod> = new Map();
  /** `replacedBy` fails if two of these pods have ever been down at the same time. */
  members: readonly string[] = [];
  tls: ClientOptions['tls'];
  readonly #outages = new Set<string>();
  readonly #wereReady = new Set<string>();
  readonly #crashed = new Set<string>();
  readonly #watch = new AbortController();

  constructor(name: string) {
    this.name = name;
    this.directory = join(homedir(), name);
    this.environment = {
      ...process.env,
      KUBECONFIG: join(this.directory, 'kubeconfig'),
      NODE_COMPILE_CACHE: join(homedir(), 'compiled'),
      KINDRED_ENDPOINT: this.service('shop'),
    };
  }

  /** Creates the namespace. There is no storage driver, so its storage class has local volumes that exist in advance. */
  async create(): Promise<void> {
    const { name, directory } = this;
    mkdirSync(directory);
    const anyMachine = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'Exists' }] };
    await this.sh(
      `cp ~/kubeconfig "$KUBECONFIG"; kubectl config set-context test --namespace ${name}; kubectl create namespace ${name}`,
    );
    await callApi('POST', '/apis/storage.k8s.io/v1/storageclasses', {
      metadata: { name },
      provisioner: 'kubernetes.io/no-provisioner',
      allowVolumeExpansion: true,
    });
    for (let number = 0; number < volumeCount; number++) {
      const path = join(directory, `${name}-${number}`);
      mkdirSync(path);
      await callApi('POST', '/api/v1/persistentvolumes', {
        metadata: { name: `${name}-${number}` },
        spec: {
          storageClassName: name,
          capacity: { storage: '20Gi' },
          accessModes: ['ReadWriteOnce'],
          local: { path },
          nodeAffinity: { required: { nodeSelectorTerms: [anyMachine] } },
        },
      });
    }
    this.#watchPods();
  }

  async delete(): Promise<void> {
    this.#watch.abort();
    await this.sh(`kubectl delete namespace ${this.name}`);
  }

  /** Runs a Bash command in the root of the repository, and returns its standard output. Rejects if the command fails. */
  async sh(command: string): Promise<string> {
    const prelude = `kindred() { '${process.execPath}' '${program}' "$@" --timeout 1m; }`;
    const args = ['-eo', 'pipefail', '-c', `${prelude}\n${command}`];
    const options = { cwd: root, env: this.environment, timeout: 900_000, maxBuffer: 2 ** 26 };
    return (await promisify(execFile)('bash', args, options)).stdout;
  }

  /** Runs commands as an operator would: waits for new nodes to appear, and copies the ID of a plan into the next command. */
  async follow(commands: readonly string[]): Promise<void> {
    let output = '';
    for (const command of commands) {
      for (const [, id] of command.matchAll(/--add (\S+)/g)) await this.awaitWaiting(id as string);
      const complete = command.replace('PLAN', /^plan (\w+)/m.exec(output)?.[1] ?? 'PLAN');
      // The service may choose a node that hasn't heard of the plan yet, or of a waiting node whose seeds have just moved.
      const outcome = await eventually(() =>
        this.sh(complete).catch((error: Error) => {
          if (/does not know plan|is not waiting to be added/.test(error.message)) throw error;
          return error;
        }),
      );
      if (outcome instanceof Error) throw outcome;
      output = outcome;
    }
  }

  /** Installs the release "shop" so that it fits on one small machine. Returns the chart's notes. */
  install(chart: string, flags: string): Promise<string> {
    return this.sh(`helm install shop ${chart} --set shareMachines=true,image.pullPolicy=Never,storage.storageClass=${this.name} \
      --set-string resources.requests.cpu=10m --set resources.requests.memory=100Mi,config.cluster.partitions=16 ${flags}`);
  }

  /** Sets what the previous release's checklist asks for after the first start. Restarting the pods together is faster than a rollout. */
  async followChecklist(chart: string): Promise<void> {
    await this.sh(`helm upgrade shop ${chart} --reuse-values --set config.initial_cluster_state=existing`);
    await this.deletePods('-l app.kubernetes.io/name=kindred');
    await this.sh('kubectl rollout status deployment/shop-controller');
  }

  /** Deletes pods and waits until they are gone. kubectl's own wait can hang if a pod is replaced quickly. */
  async deletePods(selection: string): Promise<void> {
    const uids = await this.sh(`kubectl get pods ${selection} -o jsonpath='{..metadata.uid}'`);
    await this.sh(`kubectl delete pods ${selection} --wait=false`);
    await eventually(() => {
      for (const [name, { metadata }] of this.pods)
        assert.ok(!uids.includes(metadata.uid), `${name} is still there`);
    });
  }

  /** Returns the path of an earlier commit's chart. */
  async chartOf(commit: string): Promise<string> {
    await this.sh(`git -c safe.directory="$PWD" archive ${commit} deploy/helm | tar -x -C ${this.directory}`);
    return join(this.directory, 'deploy/helm');
  }

  /** Creates the Secrets "shop-tls" for the nodes and "shop-admin" for their callers, and uses the second from now on. */
  async createCertificates(): Promise<void> {
    const newKey = 'openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90';
    const issue = (secret: string, extensions: string): string => `mkdir ${secret}; cp ca.crt ${secret}
      ${newKey} -subj /CN=${secret} -keyout ${secret}/tls.key -out ${secret}/tls.crt -CA ca.crt -CAkey ca.key \
        -addext basicConstraints=CA:FALSE ${extensions}
      kubectl create secret generic ${secret} --from-file=${secret}`;
    const names = ['shop', '*.shop-peers'].map((name) => `DNS:${name}.${this.name}.svc`);
    await this.sh(`cd ${this.directory}
      ${newKey} -subj /CN=ca -keyout ca.key -out ca.crt
      ${issue('shop-tls', `-addext 'subjectAltName=${names}' -addext extendedKeyUsage=serverAuth,clientAuth`)}
      ${issue('shop-admin', '-addext extendedKeyUsage=clientAuth')}`);
    this.#useCertificate('shop-admin');
  }

  /** Downloads the client certificate that the chart has generated for a release, and uses it from now on. */
  async downloadCertificate(release: string): Promise<void> {
    const commands = procedure('Generated certificates', 'reference').join('\n');
    await this.sh(`cd ${this.directory}; ${commands.replace('release=shop', `release=${release}`)}`);
    this.#useCertificate(release);
  }

  /** Returns the address of a release's client service. */
  service(release: string): string {
    return `${release}.${this.name}.svc:7400`;
  }

  /** Returns the pods to which a release's client service sends connections. */
  async endpoints(release: string): Promise<readonly string[]> {
    const slices = `/apis/discovery.k8s.io/v1/namespaces/${this.name}/endpointslices`;
    const { items } = await callApi<{
      items: { endpoints: { conditions: { ready: boolean }; targetRef: { name: string } }[] | null }[];
    }>('GET', `${slices}?labelSelector=kubernetes.io/service-name=${release}`);
    const all = items.flatMap(({ endpoints }) => endpoints ?? []);
    return all.flatMap(({ conditions, targetRef }) => (conditions.ready ? [targetRef.name] : [])).sort();
  }

  pod(name: string): Pod {
    return this.pods.get(name) ?? assert.fail(`the pod ${name} doesn't exist`);
  }

  /** Waits until these pods are ready, and watches them from then on. */
  async awaitMembers(...members: readonly string[]): Promise<void> {
    await eventually(() => {
      for (const name of members) assert.ok(isReady(this.pod(name)), `${name} is not ready`);
    });
    this.members = members;
  }

  async awaitWaiting(id: string): Promise<void> {
    await eventually(async () =>
      assert.match(await this.sh('kindred cluster status'), new RegExp(`${id} is waiting to join`)),
    );
  }

  /** Runs `action`, and returns the members whose pods it replaced. */
  async replacedBy(action: () => Promise<unknown>): Promise<readonly string[]> {
    const before = new Set([...this.pods.values()].map(({ metadata }) => metadata.uid));
    await action();
    assert.deepEqual([...this.#outages], [], `members were down at the same time: ${[...this.#outages]}`);
    return this.members.filter((name) => {
      const metadata = this.pods.get(name)?.metadata;
      return metadata === undefined || !before.has(metadata.uid) || metadata.deletionTimestamp !== undefined;
    });
  }

  /** Starts a rollout that must replace the pod `name` and then pause, because the new pod doesn't become ready. */
  async pausedRollout(command: string, name: string): Promise<void> {
    const { uid } = this.pod(name).metadata;
    await this.sh(command);
    await eventually(() => assert.notEqual(this.pod(name).metadata.uid, uid));
    await assert.rejects(
      this.sh('kubectl rollout status deployment/shop-controller --timeout=5s'),
      /timed out/,
    );
  }

  /** Does to one pod what `kubectl drain` does. Rejects if the disruption budget doesn't allow it. */
  async evict(name: string, { isDryRun }: { readonly isDryRun?: boolean } = {}): Promise<void> {
    const path = `/api/v1/namespaces/${this.name}/pods/${name}/eviction${isDryRun ? '?dryRun=All' : ''}`;
    await callApi('POST', path, { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name } });
  }

  assertProtected(name: string): Promise<void> {
    const eviction = this.evict(name, { isDryRun: true });
    return assert.rejects(eviction, /disruption budget/, `the budget allows the eviction of ${name}`);
  }

  /**
   * Evicts a pod as soon as the budget allows it, as when a provider replaces a machine with a local disk. Returns when the budget allows
   * the eviction of `next`. By then, the new pod must have copied its data.
   */
  async replaceWithEmptyVolume(name: string, next: string): Promise<void> {
    await this.sh(`kubectl delete pvc data-${name} --wait=false`);
    await eventually(() => this.evict(name));
    const isCopying = async (): Promise<boolean> => /has not synced/.test(await this.#strictCheck(name));
    let wasCopying = false;
    await eventually(async () => {
      wasCopying ||= await isCopying().catch(() => false);
      await this.evict(next, { isDryRun: true });
    });
    assert.ok(!(await isCopying()), `the budget gave up ${next} while ${name} was copying its data`);
    assert.ok(wasCopying, `${name} copied its data too quickly for this test`);
  }

  async stopController(release: string): Promise<void> {
    await this.sh(`kubectl scale deployment/${release}-controller --replicas=0`);
    const pods = `pod -l app.kubernetes.io/name=kindred-controller,app.kubernetes.io/instance=${release}`;
    await this.sh(`kubectl wait ${pods} --for=delete --timeout=5m`);
  }

  /** Kills a node, and makes it fail at every start. Returns a function that ends the fault. */
  async crash(name: string): Promise<() => void> {
    const data = join(await this.#volumeOf(name), 'data');
    this.#crashed.add(name);
    chmodSync(data, 0);
    for (const pid of this.processesOf(name, 'server')) process.kill(pid, 'SIGKILL');
    return () => {
      chmodSync(data, 0o700);
      this.#crashed.delete(name);
    };
  }

  /** Keeps the pod's successor from starting, so that it has no address either. Returns a function that ends the fault. */
  async withholdVolume(name: string): Promise<() => Promise<unknown>> {
    const path = await this.#volumeOf(name);
    renameSync(path, `${path}.withheld`);
    return () => {
      renameSync(`${path}.withheld`, path);
      // The kubelet would wait for up to two minutes before it retries the mount.
      return this.deletePods(name);
    };
  }

  /** Returns the IDs of a pod's processes that have this argument, oldest first. Only the cluster's own processes are visible here. */
  processesOf(name: string, argument: string): readonly number[] {
    const has = (pid: number, file: string, entry: string): boolean => {
      try {
        return readFileSync(`/proc/${pid}/${file}`, 'utf8').split('\0').includes(entry);
      } catch {
        return false;
      }
    };
    const pids = readdirSync('/proc').map(Number);
    return pids
      .filter((pid) => has(pid, 'environ', `HOSTNAME=${name}`) && has(pid, 'cmdline', argument))
      .sort((a, b) => a - b);
  }

  /** Returns the events, and the state and the last log lines of every pod. */
  describe(): Promise<string> {
    return this.sh(`set +e; exec 2>&1
      kubectl get events --sort-by=.lastTimestamp | tail --lines 60
      kubectl get pods,pvc,pdb -o wide
      for pod in $(kubectl get pods -o name); do
        if log=$(kubectl logs $pod --previous --tail 10 2>/dev/null); then printf '== The previous log of %s\\n%s\\n' $pod "$log"; fi
        echo "== The log of $pod"; kubectl logs $pod --tail 30
      done
      true`);
  }

  #useCertificate(folder: string): void {
    const files = ['ca.crt', 'tls.crt', 'tls.key'].map((name) => join(this.directory, folder, name));
    const [ca, cert, key] = files.map((file) => readFileSync(file));
    this.tls = { ca, cert, key };
    Object.assign(this.environment, { KINDRED_CA: files[0], KINDRED_CERT: files[1], KINDRED_KEY: files[2] });
  }

  /** Returns the response of `/readyz?strict`. */
  #strictCheck(name: string): Promise<string> {
    const address = {
      host: this.pod(name).status.podIP ?? assert.fail(`${name} has no address`),
      port: 7600,
    };
    return request({ ...address, path: '/readyz?strict' }).catch((error: Error) => {
      if (error.cause !== 503) throw error;
      return error.message;
    });
  }

  async #volumeOf(name: string): Promise<string> {
    return join(this.directory, await this.sh(`kubectl get pvc data-${name} -o jsonpath={.spec.volumeName}`));
  }

  #watchPods(): void {
    // Without a resource version, the API server would ask etcd for a progress report, which etcd 3.4.16 doesn't send.
    const query =
      'watch=true&resourceVersion=0&timeoutSeconds=86400&labelSelector=app.kubernetes.io/name=kindred';
    const kubectl = spawn('kubectl', ['get', '--raw', `/api/v1/namespaces/${this.name}/pods?${query}`], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    this.#watch.signal.addEventListener('abort', () => kubectl.kill());
    kubectl.on('exit', () => assert.ok(this.#watch.signal.aborted, 'the watch of the pods has ended'));
    createInterface(kubectl.stdout).on('line', (line) => {
      const { type, object: pod } = JSON.parse(line) as { type: string; object: Pod };
      if (type === 'DELETED') this.pods.delete(pod.metadata.name);
      else this.pods.set(pod.metadata.name, pod);
      if (isReady(pod)) this.#wereReady.add(pod.metadata.uid);
      // On a busy machine, a running node can briefly be unready through no fault of the chart.
      const down = this.members.filter((name) => {
        const { uid = '', deletionTimestamp } = this.pods.get(name)?.metadata ?? {};
        return !this.#wereReady.has(uid) || deletionTimestamp !== undefined || this.#crashed.has(name);
      });
      if (down.length > 1) this.#outages.add(down.join(' and '));
    });
  }
}

/** Calls the API server as an administrator, which takes much less CPU time than starting kubectl. */
async function callApi<Result>(method: string, path: string, body?: object): Promise<Result> {
  const ca = readFileSync(join(homedir(), 'apiserver.crt'));
  const headers = {
    authorization: `Bearer ${process.env['KUBE_TOKEN']}`,
    'content-type': 'application/json',
  };
  const server = { protocol: 'https:', host: '10.244.0.1', port: 6443, ca };
  return JSON.parse(await request({ ...server, method, path, headers }, JSON.stringify(body))) as Result;
}
