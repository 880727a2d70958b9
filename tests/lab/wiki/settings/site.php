<?php
$wgSitename = 'First';
$wgEnableUploads = true;
$wgFileExtensions[] = 'txt';
$wgCacheDirectory = '/tmp/cache';
