// Calls of dockerode for swarms. Prints a line for each, with what came back.
'use strict';
const Docker = require('dockerode');

const [socketPath, address] = process.argv.slice(2);
const docker = new Docker({ socketPath });
const print = (call, result) => console.log(`${call}: ${result}`);
// The status of the error that a call must end with.
const status = (call) => call.then(() => 'no error', (error) => error.statusCode);

async function main() {
  const id = await docker.swarmInit({ ListenAddr: '0.0.0.0:2377', AdvertiseAddr: address });
  print('swarmInit', /^[0-9a-z]{25}$/.test(id) ? 'node id' : id);
  const swarm = await docker.swarmInspect();
  print('swarmInspect', swarm.JoinTokens.Worker.startsWith('SWMTKN-1-') ? 'worker token' : swarm);
  const spec = { ...swarm.Spec, Orchestration: { TaskHistoryRetentionLimit: 7 } };
  await docker.swarmUpdate({ version: swarm.Version.Index, ...spec });
  print('swarmUpdate', (await docker.swarmInspect()).Spec.Orchestration.TaskHistoryRetentionLimit);

  const nodes = await docker.listNodes();
  print('listNodes', nodes.length);
  const node = docker.getNode(nodes[0].ID);
  const found = await node.inspect();
  print('node.inspect', found.Spec.Role);
  await node.update({ version: found.Version.Index, ...found.Spec, Labels: { rack: 'a' } });
  print('node.update', (await node.inspect()).Spec.Labels.rack);

  const network = await docker.createNetwork({ Name: 'back', Driver: 'overlay' });
  const { Driver, Scope } = await network.inspect();
  print('createNetwork', `${Driver} ${Scope}`);

  const data = Buffer.from('hunter2').toString('base64');
  const secret = await docker.createSecret({ Name: 'password', Labels: {}, Data: data });
  let stored = await docker.getSecret(secret.id).inspect();
  print('createSecret', stored.Spec.Name);
  print('listSecrets', (await docker.listSecrets()).length);
  await docker.getSecret(secret.id).update({ version: stored.Version.Index, ...stored.Spec, Labels: { a: 'b' } });
  print('secret.update', (await docker.getSecret(secret.id).inspect()).Spec.Labels.a);
  const config = await docker.createConfig({ Name: 'site', Labels: {}, Data: data });
  stored = await docker.getConfig(config.id).inspect();
  print('createConfig', stored.Spec.Name);
  print('listConfigs', (await docker.listConfigs()).length);

  const service = await docker.createService({
    Name: 'web',
    TaskTemplate: {
      // dockerode repeats the spec in the URL, which gets longer than 64 KiB.
      ContainerSpec: { Image: 'nothing:1', Env: [`LONG=${'x'.repeat(100000)}`] },
      Networks: [{ Target: 'back' }],
      // No node matches. An engine that had a task would keep the network for a while after its removal.
      Placement: { Constraints: ['node.labels.rack==none'] },
    },
    Mode: { Replicated: { Replicas: 2 } },
  });
  // The service changes once more when it gets its address, with its first tasks.
  let tasks = [];
  while (tasks.length === 0) {
    tasks = await docker.listTasks({ filters: { service: ['web'] } });
  }
  let web = await service.inspect();
  print('createService', `${web.Spec.Name} ${web.Spec.Mode.Replicated.Replicas}`);
  print('listTasks', tasks.every((task) => task.ServiceID === web.ID));
  print('task.inspect', (await docker.getTask(tasks[0].ID).inspect()).ID === tasks[0].ID);
  print('listServices', (await docker.listServices({ filters: { name: ['web'] } })).map((one) => one.Spec.Name));
  await service.update({ version: web.Version.Index, ...web.Spec, Mode: { Replicated: { Replicas: 3 } } });
  web = await service.inspect();
  print('service.update', `${web.Spec.Mode.Replicated.Replicas} ${web.Spec.Name}`);

  await service.remove();
  print('service.remove', await status(service.inspect()));
  await docker.getConfig(config.id).remove();
  print('config.remove', await status(docker.getConfig(config.id).inspect()));
  await docker.getSecret(secret.id).remove();
  print('secret.remove', await status(docker.getSecret(secret.id).inspect()));
  await network.remove();
  print('network.remove', await status(network.inspect()));
  await docker.swarmLeave({ force: true });
  print('swarmLeave', (await docker.info()).Swarm.LocalNodeState);
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
