FROM python:3.13-alpine
COPY app.py /
VOLUME /state
CMD ["python", "/app.py"]
