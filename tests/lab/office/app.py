"""POST /SERVER/NAME stores a name, and answers 200 once the server has acknowledged it. GET /SERVER lists the names."""

import json
import smtplib
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pika
import psycopg2
import pymysql
import redis


def use_table(connection, name):
    with closing(connection), connection.cursor() as cursor:
        cursor.execute("CREATE TABLE IF NOT EXISTS names (name text)")
        if name:
            cursor.execute("INSERT INTO names VALUES (%s)", [name])
            return connection.commit()
        cursor.execute("SELECT name FROM names")
        return [row[0] for row in cursor.fetchall()]


def use_postgres(name=None):
    connection = psycopg2.connect("host=postgres user=postgres password=made-up sslmode=require connect_timeout=3")
    return use_table(connection, name)


def use_mariadb(name=None):
    connection = pymysql.connect(host="mariadb", user="root", password="made-up", database="office", connect_timeout=3)
    return use_table(connection, name)


def use_redis(name=None):
    with redis.Redis("redis", socket_timeout=10, socket_connect_timeout=3, decode_responses=True) as connection:
        return connection.rpush("names", name) if name else connection.lrange("names", 0, -1)


def use_rabbitmq(name=None):
    with pika.BlockingConnection(pika.ConnectionParameters("rabbitmq", socket_timeout=3)) as connection:
        channel = connection.channel()
        channel.queue_declare("names", durable=True)
        if name:
            channel.confirm_delivery()
            return channel.basic_publish("", "names", name, pika.BasicProperties(delivery_mode=2), mandatory=True)
        names = []
        while body := channel.basic_get("names")[2]:  # without an acknowledgement, the messages return to the queue
            names.append(body.decode())
        return names


def use_postfix(name):
    with smtplib.SMTP("postfix", local_hostname="app", timeout=10) as connection:
        connection.sendmail("office@example.test", f"{name}@elsewhere.test", "Subject: invoice\n\nPlease pay.")


SERVERS = {
    "postgres": use_postgres,
    "mariadb": use_mariadb,
    "redis": use_redis,
    "rabbitmq": use_rabbitmq,
    "postfix": use_postfix,
}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        server, *name = self.path.strip("/").split("/")
        try:
            status, answer = 200, SERVERS[server](*name)
        except Exception as error:
            status, answer = 503, repr(error)
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    do_POST = do_GET

    def log_message(self, *_):
        pass


ThreadingHTTPServer(("", 8000), Handler).serve_forever()
