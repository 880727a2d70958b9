import pytest

from tests.unit.backups.scratch.bench import ProofBench


@pytest.fixture
async def bench():
    bench = await ProofBench.new()
    yield bench
    await bench.store.close()
