FROM python:3.13-alpine
RUN pip install --no-cache-dir 'pg8000~=1.31'
WORKDIR /app
USER nobody
EXPOSE 8000
CMD ["python", "web.py"]
COPY . .
