// Makes the most common dockerode calls against the engine at DOCKER_HOST.
const assert = require('node:assert')
const { PassThrough } = require('node:stream')
const Docker = require('dockerode')

const docker = new Docker()

async function soon (question) {
  for (let tries = 0; tries < 300; tries++) {
    const answer = await question()
    if (answer) return answer
    await new Promise(resolve => setTimeout(resolve, 100))
  }
  throw new Error(`not so after 30 s: ${question}`)
}

// Returns the first output chunk from the stream of a container that has no terminal.
function output (stream) {
  const out = new PassThrough()
  docker.modem.demuxStream(stream, out, out)
  return new Promise(resolve => out.once('data', data => resolve(data.toString())))
}

async function containers () {
  const container = await docker.createContainer({ name: 'dockerode', Image: 'alpine', Cmd: ['cat'], OpenStdin: true })
  const attached = await container.attach({ stream: true, stdin: true, stdout: true, hijack: true })
  await container.start()
  const said = output(attached)
  attached.write('typed\n')
  assert.equal(await said, 'typed\n')
  attached.destroy()
  const exec = await container.exec({ Cmd: ['cat'], AttachStdin: true, AttachStdout: true })
  const stream = await exec.start({ hijack: true, stdin: true })
  const more = output(stream)
  stream.end('more\n')
  assert.equal(await more, 'more\n')
  assert.equal((await container.inspect()).State.Running, true)
  assert.equal((await docker.listContainers({ filters: { name: ['dockerode'] } })).length, 1)
  assert.match((await container.logs({ stdout: true })).toString(), /typed\n$/)
  await container.remove({ force: true })
}

async function services () {
  const network = await docker.createNetwork({ Name: 'dockerode', Driver: 'overlay' })
  const secret = await docker.createSecret({ Name: 'dockerode', Data: Buffer.from('hidden').toString('base64') })
  const spec = {
    Name: 'dockerode',
    TaskTemplate: { ContainerSpec: { Image: 'redis:3.0.6' }, Networks: [{ Target: network.id }] },
    Mode: { Replicated: { Replicas: 1 } }
  }
  const service = docker.getService((await docker.createService(spec)).id)
  const running = async () => (await docker.listTasks({ filters: { service: ['dockerode'], 'desired-state': ['running'] } }))
    .filter(task => task.Status.State === 'running').length
  await soon(async () => await running() === 1)
  const version = (await service.inspect()).Version.Index
  await service.update({ ...spec, version, Mode: { Replicated: { Replicas: 2 } } })
  await soon(async () => await running() === 2)
  await service.remove()
  await docker.getSecret(secret.id).remove()
  await soon(() => network.remove().then(() => true, () => false))
}

// With BuildKit the client and the engine speak HTTP/2 on a connection that they upgrade.
async function builds (options) {
  const tar = require('tar-fs').pack(__dirname, { entries: ['Dockerfile'] })
  const stream = await docker.buildImage(tar, { t: 'dockerode', ...options })
  await new Promise((resolve, reject) => docker.modem.followProgress(stream, (error, lines) => {
    const failed = error || lines.find(line => line.error)
    failed ? reject(new Error(JSON.stringify(failed))) : resolve()
  }))
  await docker.getImage('dockerode').remove()
}

async function main () {
  console.log(require('dockerode/package.json').version)
  assert.equal((await docker.ping()).toString(), 'OK')
  assert.equal((await docker.info()).Swarm.ControlAvailable, true)
  assert.ok((await docker.listImages()).length > 0)
  assert.equal((await docker.listNodes())[0].Status.State, 'ready')
  await containers()
  await services()
  await builds({})
  await builds({ version: '2' })
}

main().catch(error => {
  console.error(error)
  process.exit(1)
})
