import pytest

from tests.unit.proofs.bench import ProofBench


@pytest.fixture
async def bench():
    bench = await ProofBench.new()
    yield bench
    await bench.store.close()
